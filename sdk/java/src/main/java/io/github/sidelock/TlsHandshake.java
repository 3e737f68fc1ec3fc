package io.github.sidelock;

import java.io.IOException;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.cert.CertificateException;
import java.security.cert.CertificateExpiredException;
import java.security.cert.CertificateNotYetValidException;
import java.security.cert.CertificateParsingException;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.List;
import javax.net.ssl.SNIServerName;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLPeerUnverifiedException;
import javax.net.ssl.SSLSession;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.StandardConstants;

/** Starts TLS on a connection, and verifies the sidecar's certificate. */
final class TlsHandshake {
    /** The tag of a host name among the subject alternative names (RFC 5280, section 4.2.1.6). */
    private static final Integer DNS_NAME = 2;

    private TlsHandshake() {}

    static Socket run(Socket socket, String host, TlsConfig config, TlsConfig.Snapshot snapshot) throws IOException {
        var tls = (SSLSocket) snapshot.context().getSocketFactory().createSocket(socket, host, socket.getPort(), true);
        var parameters = tls.getSSLParameters();
        boolean hasUnderscore = host.contains("_"); // the JDK neither sends such a name nor matches it
        if (hasUnderscore) {
            var name = host.replaceFirst("\\.$", "").getBytes(StandardCharsets.US_ASCII);
            parameters.setServerNames(List.of(new SNIServerName(StandardConstants.SNI_HOST_NAME, name) {}));
        } else {
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
        }
        tls.setSSLParameters(parameters);
        tls.startHandshake();
        var session = tls.getSession();
        var chain = peerChain(session);
        if (hasUnderscore && !isIssuedFor(host, chain[0])) {
            session.invalidate();
            throw new SSLPeerUnverifiedException("the sidecar's certificate is not valid for " + host);
        }
        checkValidityPeriod(session, chain, snapshot.trusted());
        config.wasTrusted = true;
        return tls;
    }

    /** Reports whether a handshake has failed because of the sidecar's certificate, other than for its dates. */
    static boolean isUntrusted(IOException failure) {
        boolean rejected = failure instanceof SSLPeerUnverifiedException;
        for (var cause = failure.getCause(); cause != null; cause = cause.getCause()) {
            if (cause instanceof CertificateExpiredException || cause instanceof CertificateNotYetValidException) {
                return false;
            }
            rejected |= cause instanceof CertificateException;
        }
        return rejected;
    }

    /** If the server cancels a handshake, the JDK reports no error, and leaves the session without certificates. */
    private static X509Certificate[] peerChain(SSLSession session) throws SSLException {
        try {
            var presented = session.getPeerCertificates();
            return Arrays.copyOf(presented, presented.length, X509Certificate[].class);
        } catch (SSLPeerUnverifiedException e) {
            throw new SSLException("the server has ended the TLS handshake without a certificate", e);
        }
    }

    private static boolean isIssuedFor(String host, X509Certificate certificate) throws SSLException {
        try {
            var names = certificate.getSubjectAlternativeNames();
            return names != null && names.stream()
                .anyMatch(name -> name.get(0).equals(DNS_NAME) && matchesHost((String) name.get(1), host));
        } catch (CertificateParsingException e) {
            throw new SSLException(e);
        }
    }

    /** Reports whether a name in a certificate covers a host. A wildcard stands for exactly the first label. */
    static boolean matchesHost(String name, String host) {
        var relative = host.replaceFirst("\\.$", "");
        int dot = relative.indexOf('.');
        return name.equalsIgnoreCase(relative) || dot > 0 && name.equalsIgnoreCase("*" + relative.substring(dot));
    }

    /** Covers a resumed session and the trusted certificates themselves, for which the handshake checks no dates. */
    private static void checkValidityPeriod(SSLSession session, X509Certificate[] chain, TrustedCertificates trusted)
            throws IOException {
        try {
            chain[0].checkValidity();
            trusted.checkValidityPeriod(chain);
        } catch (CertificateException e) {
            session.invalidate(); // the sidecar may have a new certificate by now
            throw new SSLException("the sidecar's certificate has expired or is not yet valid: " + e.getMessage(), e);
        } catch (GeneralSecurityException e) {
            throw new SSLException(e);
        }
    }
}
