package cli

import (
	"strings"
	"testing"
)

// argsWithFile splits args and replaces FILE with the path of a temporary file.
func argsWithFile(t *testing.T, args string) []string {
	t.Helper()
	return strings.Fields(strings.ReplaceAll(args, "FILE", writeConfigFile(t, "x")))
}

func TestServe_BadSecurityFlags_NamesFlag(t *testing.T) {
	peers := "--bootstrap-expect 1 --peer-addr 10.0.0.1:5626 "
	for _, c := range []struct {
		name string
		args string
		want []string
	}{
		{"API certificate without key", "--api-tls-cert FILE", []string{"--api-tls-key: is missing"}},
		{"API key without certificate", "--api-tls-key FILE", []string{"--api-tls-cert: is missing"}},
		{"API off loopback, nothing said", "--api-addr 10.0.0.1:5625", []string{"--api-addr: ", "add --api-tls-cert and --api-tls-key, or --api-insecure-no-tls; and --api-auth-file, or --api-insecure-no-auth"}},
		{"API off loopback with TLS alone", "--api-addr 10.0.0.1:5625 --api-tls-cert FILE --api-tls-key FILE", []string{"--api-addr: ", "add --api-auth-file"}},
		{"API off loopback with keys alone", "--api-addr 10.0.0.1:5625 --api-auth-file FILE", []string{"--api-addr: ", "add --api-tls-cert and --api-tls-key"}},
		{"API off loopback, only TLS given up", "--api-addr 10.0.0.1:5625 --api-insecure-no-tls", []string{"--api-addr: ", "add --api-auth-file, or --api-insecure-no-auth"}},
		{"API socket too long", "--api-socket /" + strings.Repeat("s", 103), []string{"--api-socket: ", "limited to 103 bytes"}},
		{"directory of the API socket too long", "--api-socket /" + strings.Repeat("d", 94) + "/s", []string{"--api-socket: ", "its directory to 89"}},
		{"API socket where the administrators' is", "--data-dir /d --api-socket /d/admin.sock", []string{"--api-socket: /d/admin.sock"}},
		{"peers off loopback, nothing said", peers, []string{"--peer-addr: 10.0.0.1:5626 is not loopback", "--peer-secret-file, or --peer-tls-ca, --peer-tls-cert and --peer-tls-key; or --peer-insecure"}},
		{"API keys, and peers that need none", "--bootstrap-expect 3 --join 127.0.0.1:1 --api-auth-file FILE", []string{"--peer-addr: 127.0.0.1:5626 lets every user of this machine join", "--peer-secret-file"}},
		{"secret and certificates", peers + "--peer-secret-file FILE --peer-tls-ca FILE", []string{"--peer-secret-file: cannot be combined with --peer-tls-ca"}},
		{"certificate without CA", peers + "--peer-tls-cert FILE --peer-tls-key FILE", []string{"--peer-tls-ca: is missing"}},
		{"CA and key without certificate", peers + "--peer-tls-ca FILE --peer-tls-key FILE", []string{"--peer-tls-cert: is missing: use --peer-tls-ca and --peer-tls-cert and --peer-tls-key together"}},
		{"secret and none", peers + "--peer-secret-file FILE --peer-insecure", []string{"--peer-insecure: cannot be combined with a peer secret"}},
		{"certificates and none", peers + "--peer-tls-ca FILE --peer-tls-cert FILE --peer-tls-key FILE --peer-insecure", []string{"--peer-insecure: cannot be combined with a peer secret or certificates"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			mustRejectServe(t, nil, argsWithFile(t, c.args), c.want)
		})
	}
}

func TestServe_SecuredOrOptedOut_IsAccepted(t *testing.T) {
	for _, args := range []string{
		"--api-addr 10.0.0.1:5625 --api-tls-cert FILE --api-tls-key FILE --api-auth-file FILE",
		"--api-addr 10.0.0.1:5625 --api-insecure-no-tls --api-auth-file FILE",
		"--bootstrap-expect 1 --peer-addr 10.0.0.1:5626 --peer-secret-file FILE",
		"--bootstrap-expect 1 --peer-addr 10.0.0.1:5626 --peer-tls-ca FILE --peer-tls-cert FILE --peer-tls-key FILE",
		"--bootstrap-expect 1 --peer-addr 10.0.0.1:5626 --peer-insecure",
		"--peer-secret-file FILE",
		"--bootstrap-expect 3 --join 127.0.0.1:1 --api-auth-file FILE --peer-secret-file FILE",
		"--bootstrap-expect 3 --join 127.0.0.1:1 --api-auth-file FILE --peer-insecure",
	} {
		mustServe(t, nil, argsWithFile(t, args)...)
	}
}

func TestServe_SingleNodeWithoutPeerCredentials_ClosesPeerPort(t *testing.T) {
	for args, closed := range map[string]bool{
		"--api-auth-file FILE":                      true,
		"--api-auth-file FILE --bootstrap-expect 1": true,
		"":                        true,
		"--bootstrap-expect 1":    true,
		"--peer-insecure":         false,
		"--peer-secret-file FILE": false,
		"--bootstrap-expect 1 --join 127.0.0.1:1":      false,
		"--api-auth-file FILE --peer-insecure":         false,
		"--api-auth-file FILE --peer-secret-file FILE": false,
	} {
		if cfg := mustServe(t, nil, argsWithFile(t, args)...); cfg.PeerPortDisabled != closed {
			t.Errorf("serve %s: the peer port stays closed: %v", args, cfg.PeerPortDisabled)
		}
	}
}
