// Package systemd implements the sd_notify protocol.
package systemd

import (
	"net"
	"os"
)

// Notify sends a state to the service manager, as one datagram to the socket in
// $NOTIFY_SOCKET. Without the variable it does nothing.
func Notify(state string) error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte(state))
	return err
}
