// Package socketid describes a connection in the format of the Sidelock-Socket header (docs/adr/0010).
//
// A client and a sidecar compute the same description only if they own the two ends of one connection, with no proxy
// or tunnel in between. An empty description proves nothing, and must never count as a match. Without /proc, as on
// macOS and Windows, every description is empty, because the two ends of a tunnel could look identical.
package socketid

import (
	"net"
	"os"
	"slices"
	"strings"
)

// procDir is where procfs is mounted. Tests change it.
var procDir = "/proc"

// TCP describes a TCP connection, given the addresses that the kernel reports for its two ends:
//
//	tcp CLIENT_ADDR SERVER_ADDR BOOT_ID NETNS
//
// The two ends of a tunnel can have equal addresses, so the last two fields identify the kernel and the network
// namespace.
//
// The result is empty unless both addresses are loopback addresses. A transparent proxy can preserve any others.
func TCP(client, server net.Addr) string {
	if !isLoopback(client) || !isLoopback(server) {
		return ""
	}
	namespace, _ := os.Readlink(procDir + "/self/ns/net")
	return joinFields("tcp", client.String(), server.String(), bootID(), namespace)
}

// Unix describes the connections to the Unix socket at path, following symbolic links:
//
//	unix BOOT_ID DEV INODE
//
// The result is empty if the file cannot be identified.
//
// The file can be replaced at any time. A client must therefore call Unix before and after it connects, and use the
// description only if both results are equal.
func Unix(path string) string {
	device, inode, ok := fileID(path)
	if !ok {
		return ""
	}
	return joinFields("unix", bootID(), device, inode)
}

func isLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// bootID returns the random ID that Linux generates at boot, or "" if it is not available.
func bootID() string {
	id, _ := os.ReadFile(procDir + "/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
}

// joinFields separates the fields with spaces. It returns "" if any of them is missing.
func joinFields(fields ...string) string {
	if slices.Contains(fields, "") {
		return ""
	}
	return strings.Join(fields, " ")
}
