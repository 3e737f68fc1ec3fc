package io.github.sidelock;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.time.Instant;
import java.util.List;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** The CA certificates and the client certificate. It is safe for concurrent use. */
final class TlsConfig {
    private final Path certFile;
    private final Path keyFile;
    /** Null selects the JVM's trust store. */
    private final TrustManager[] trustManagers;

    private SSLContext context;
    /** The content of the two files from which the context was built. */
    private List<String> loadedPair;
    private Instant expiresAt;

    TlsConfig(SSLContext context) {
        this.context = context;
        certFile = null;
        keyFile = null;
        trustManagers = null;
    }

    /** The CA file may be null, and so may the other two together. */
    TlsConfig(Path caFile, Path certFile, Path keyFile) {
        if ((certFile == null) != (keyFile == null)) {
            throw new InvalidRequestException("invalid_config",
                "set both the client certificate file and its key file, or neither", null);
        }
        this.certFile = certFile;
        this.keyFile = keyFile;
        try {
            trustManagers = caFile == null ? null : loadTrustManagers(caFile);
            if (certFile == null) {
                context = newContext(null);
            } else {
                reload();
            }
        } catch (IOException | GeneralSecurityException e) {
            throw new InvalidRequestException("invalid_config", "failed to load the CA or client certificate: " + e, e);
        }
    }

    /**
     * Returns a factory that presents the latest client certificate. In the middle of a renewal, it uses the previous
     * one. If that has expired, it throws an exception that is retried, whereas the sidecar's rejection would be final.
     */
    synchronized SSLSocketFactory socketFactory() throws IOException {
        try {
            if (certFile != null) {
                reload();
            }
        } catch (IOException | GeneralSecurityException e) {
            if (!Instant.now().isBefore(expiresAt)) {
                throw new IOException("failed to load the client certificate: " + e, e);
            }
        }
        return context.getSocketFactory();
    }

    private void reload() throws IOException, GeneralSecurityException {
        var pair = List.of(read(certFile), read(keyFile));
        if (pair.equals(loadedPair)) {
            return;
        }
        var chain = Pem.parseCertificates(pair.get(0));
        var password = "unused".toCharArray(); // the store exists only in memory
        var store = newKeyStore();
        store.setKeyEntry("client", Pem.parsePrivateKey(pair.get(1), chain[0].getPublicKey()), password, chain);
        var managers = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        managers.init(store, password);
        context = newContext(managers.getKeyManagers());
        loadedPair = pair;
        expiresAt = chain[0].getNotAfter().toInstant();
    }

    private SSLContext newContext(KeyManager[] keyManagers) throws GeneralSecurityException {
        var created = SSLContext.getInstance("TLS");
        created.init(keyManagers, trustManagers, null);
        return created;
    }

    private static TrustManager[] loadTrustManagers(Path caFile) throws IOException, GeneralSecurityException {
        var trusted = newKeyStore();
        for (var certificate : Pem.parseCertificates(read(caFile))) {
            trusted.setCertificateEntry("ca" + trusted.size(), certificate);
        }
        var managers = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        managers.init(trusted);
        return managers.getTrustManagers();
    }

    private static KeyStore newKeyStore() throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        return store;
    }

    private static String read(Path file) throws IOException {
        return Files.readString(file, StandardCharsets.ISO_8859_1); // comments may have any encoding
    }
}
