package peer

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"testing"

	"github.com/sidelock/sidelock/test/support/simnet"
)

// No two hellos make a Mux panic or hang. Unlike FuzzReadFrame, this covers what the Mux does with a decoded hello.
func FuzzServerHandshake(f *testing.F) {
	for _, kind := range []ConnKind{KindRaft, KindForward, KindReverse, KindRelay, KindProbe} {
		id := Identity{ClusterID: "c1", NodeID: "id-a", Name: "a", Address: "a:5626"}
		id.Incarnation = Incarnation{InstanceID: "x", BootCount: 2}
		first, _ := json.Marshal(id.newHello(kind, "id-b"))
		id.Incarnation = Incarnation{InstanceID: "y", BootCount: 1}
		second, _ := json.Marshal(id.newHello(kind, "id-b"))
		f.Add(first, second)
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		runSimulated(t, func(t *testing.T, n *simnet.Net) {
			m := openMux(t, n, "b", nil)
			m.Handle(KindRaft, func(net.Conn, Hello) {})
			m.Handle(KindForward, func(net.Conn, Hello) {})
			for _, hello := range [][]byte{first, second} {
				local, remote := net.Pipe()
				frame := append(binary.BigEndian.AppendUint32(nil, uint32(len(hello))), hello...)
				// The Mux may reject the hello and close the connection, so errors are expected.
				go func() { _, _ = io.Copy(io.Discard, local) }()
				go func() { _, _ = local.Write(frame) }()
				m.serverHandshake(remote)
				local.Close()
				remote.Close()
			}
		})
	})
}
