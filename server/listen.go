package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/server/config"
)

// frontend runs the HTTP servers for the API and the admin, ops and peer endpoints.
type frontend struct {
	cfg     config.Serve
	log     *slog.Logger
	api     *httpapi.API
	keys    *keys.Keyring        // nil if authentication is disabled
	cert    *httpapi.Certificate // nil if the API does not use TLS
	stop    context.CancelCauseFunc
	servers []*http.Server
}

// listen opens and serves the API's addresses and Unix socket, the admin socket and the ops address. It also serves
// the events listener for other nodes. It returns the URL of the API. After an error, the caller must shut down the
// servers that have already started.
func (f *frontend) listen(events net.Listener, clients *admission.ConnLimit, ops int) (url string, err error) {
	addresses, err := f.listenAPI()
	f.serve(f.api.Handler(), clients, addresses...)
	if err != nil {
		return "", err
	}
	if socket := f.cfg.APISocket; socket != "" {
		l, err := listenSocket(socket, apiSocketMode)
		if err != nil {
			return "", fmt.Errorf("listen on API socket: %w; choose another path with --api-socket", err)
		}
		f.log.Info("serving the API", "socket", socket, "keys", f.keys.Len())
		f.serve(f.api.SocketHandler(), clients, httpapi.TrackingListener(l))
	}
	f.serve(f.api.PeerHandler(), nil, events)
	if l, err := listenSocket(filepath.Join(f.cfg.DataDir, config.AdminSocket), adminSocketMode); err != nil {
		f.log.Warn("failed to create admin socket", "err", err, "hint", "admin requests are unavailable on this node")
	} else {
		f.serve(f.api.AdminHandler(), nil, httpapi.TrackingListener(l))
	}
	if addr := f.cfg.OpsAddr; addr != "" {
		l, err := httpapi.Listen(context.Background(), peer.ListenNetwork(addr), addr)
		if err != nil {
			return "", fmt.Errorf("listen on ops address: %w; choose another with --ops-addr", err)
		}
		f.log.Info("serving probes and metrics", "addr", l.Addr().String())
		f.serve(f.api.OpsHandler(), admission.NewConnLimit(ops, f.log), l)
	}
	return displayURL(addresses[0].Addr(), f.cert != nil), nil
}

// serve serves h on the listeners in the background. Any error other than a shutdown stops the node.
func (f *frontend) serve(h http.Handler, limit *admission.ConnLimit, listeners ...net.Listener) {
	s := httpapi.NewServer(h, f.log, limit)
	f.servers = append(f.servers, s)
	for _, l := range listeners {
		go func() {
			if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				f.stop(fatalError{fmt.Errorf("serve HTTP on %s: %w", l.Addr(), err)})
			}
		}()
	}
}

// displayURL returns a human-readable URL for a listener address.
func displayURL(addr net.Addr, secure bool) string {
	host, port, _ := net.SplitHostPort(addr.String()) // a listener address always has both
	switch host {
	case "127.0.0.1", "::1", "0.0.0.0", "::":
		host = "localhost"
	}
	if secure {
		return "https://" + net.JoinHostPort(host, port)
	}
	return "http://" + net.JoinHostPort(host, port)
}

// listenAPI opens the API's addresses. On error it also returns the listeners opened so far, which their server
// closes.
func (f *frontend) listenAPI() (listeners []net.Listener, err error) {
	listen := func(addr string) error {
		l, err := httpapi.Listen(context.Background(), peer.ListenNetwork(addr), addr)
		if err != nil {
			return fmt.Errorf("listen on API address: %w; choose another with --api-addr", err)
		}
		f.log.Info("serving the API", "addr", l.Addr().String(), "tls", f.cert != nil, "keys", f.keys.Len())
		if f.cert != nil {
			l = f.cert.WrapListener(l, f.log)
		}
		listeners = append(listeners, l)
		return nil
	}
	for _, addr := range f.cfg.APIAddr {
		if err := listen(addr); err != nil {
			return listeners, err
		}
	}
	var bound []netip.AddrPort
	for _, l := range listeners {
		at := l.Addr().(*net.TCPAddr).AddrPort()
		bound = append(bound, netip.AddrPortFrom(at.Addr().Unmap(), at.Port()))
	}
	for _, other := range config.MissingLoopbacks(bound) {
		err := listen(other.String())
		if errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT) {
			continue // a host without IPv6 has no ::1
		}
		if err != nil {
			return listeners, fmt.Errorf("%w; this address is required because clients that use localhost may connect to it", err)
		}
	}
	return listeners, nil
}

// listenSocket opens a Unix socket at path, replacing a stale socket left by an exited process. The socket is created
// in a private directory and moved to path only after its mode is set, so that other users cannot connect in between.
// The socket file is not removed at shutdown.
func listenSocket(path string, mode os.FileMode) (net.Listener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() != fs.ModeSocket {
		return nil, fmt.Errorf("%s exists and is not a socket; not replacing it", path)
	}
	conn, err := net.DialTimeout("unix", path, time.Second)
	switch {
	case err == nil:
		return nil, errors.Join(
			fmt.Errorf("socket %s is in use by another sidecar, or by a previous process that is still shutting down", path),
			conn.Close())
	case !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("check whether socket %s is in use: %w", path, err)
	}
	setName := os.Rename
	if errors.Is(err, fs.ErrNotExist) {
		setName = os.Link // fails if another node has created the socket in the meantime
	}
	private, err := os.MkdirTemp(filepath.Dir(path), "a") // socket paths are limited to about 100 bytes
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(private)
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(private, "s"), Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // Close would unlink the temporary path
	if err := os.Chmod(l.Addr().String(), mode); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if err := setName(l.Addr().String(), path); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
