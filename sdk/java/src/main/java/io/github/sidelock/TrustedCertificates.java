package io.github.sidelock;

import java.io.IOException;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.List;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/** The CA certificates that verify a sidecar. */
record TrustedCertificates(List<X509Certificate> certificates) {
    static TrustedCertificates ofJvm() throws GeneralSecurityException {
        return new TrustedCertificates(List.of(newTrustManager(null).getAcceptedIssuers()));
    }

    X509TrustManager newTrustManager() throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        for (var certificate : certificates) {
            store.setCertificateEntry("ca" + store.size(), certificate);
        }
        return newTrustManager(store);
    }

    private static X509TrustManager newTrustManager(KeyStore store) throws GeneralSecurityException {
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return (X509TrustManager) factory.getTrustManagers()[0];
    }

    /** Throws a CertificateException if a verified chain depends on a CA that is outside its validity period. */
    void checkValidityPeriod(X509Certificate[] chain) throws IOException, GeneralSecurityException {
        var valid = new ArrayList<X509Certificate>();
        CertificateException failure = null;
        for (var ca : certificates) {
            try {
                ca.checkValidity();
                valid.add(ca);
            } catch (CertificateException e) {
                if (verifies(List.of(ca), chain)) {
                    failure = new CertificateException("CA " + ca.getSubjectX500Principal() + ": " + e.getMessage(), e);
                }
            }
        }
        if (failure != null && (valid.isEmpty() || !verifies(valid, chain))) {
            throw failure;
        }
    }

    private static boolean verifies(List<X509Certificate> cas, X509Certificate[] chain)
            throws IOException, GeneralSecurityException {
        var manager = new TrustedCertificates(cas).newTrustManager();
        try {
            manager.checkServerTrusted(chain, "UNKNOWN"); // the authentication type of TLS 1.3
            return true;
        } catch (CertificateException e) {
            return false;
        }
    }
}
