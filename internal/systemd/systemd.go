// Package systemd implements the sd_notify protocol.
package systemd

import (
	"net"
	"os"
)

// Notify sends a state such as "READY=1" to systemd, as one datagram to the socket named by $NOTIFY_SOCKET. It does
// nothing if that variable is not set.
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
