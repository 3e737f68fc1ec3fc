#!/usr/bin/env bash
# Topic: Job queues and messaging
# orbit.go/pcgroups 0.2.3 for NATS: a member that was cut off for 10 s gets no more messages.
#
# Expected by most people: a member of an elastic consumer group continues after it has reconnected.
# The documentation says that consumption stops because of an error, which Done then reports.
#
# Observed, with one instance of the member and the default AckWait of 5 s: the network fails, and
# the client reconnects after 10 s. The messages wait in the stream. The member gets none of them
# within an hour, and Done reports nothing. It is the same after one message that took 30 s.
#
# Source: ElasticConsume in elastic_stream_consumer_group.go sets InactiveThreshold to AckWait, so
# the server soon deletes the consumer of the member. instanceRoutine only creates a consumer again
# if the member has none, and it still has the object of the deleted one. Set AckWait to more than
# the longest outage and the longest message. The next instance then takes over later, too.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >member_test.go <<'GO'
package member

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/pcgroups"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// network connects a client with the server, unless it is down.
type network struct {
	*server.Server
	sync.Mutex
	conn net.Conn
	down bool
}

func (n *network) InProcessConn() (conn net.Conn, err error) {
	n.Lock()
	defer n.Unlock()
	if n.down {
		return nil, errors.New("the network is down")
	}
	n.conn, err = n.Server.InProcessConn()
	return n.conn, err
}

func (n *network) fail(length time.Duration) {
	n.Lock()
	n.down = true
	n.conn.Close()
	n.Unlock()
	time.Sleep(length)
	n.Lock()
	n.down = false
	n.Unlock()
}

// run publishes ten messages, then fails the network, and publishes ten more. The first message takes
// some time.
func run(t *testing.T, name string, ackWait, outage, first time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		server, err := server.NewServer(&server.Options{
			DontListen: true, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
		})
		check(t, err)
		defer time.Sleep(time.Minute) // for the last messages
		server.Start()
		defer server.WaitForShutdown()
		defer server.Shutdown()
		connect := func() (jetstream.JetStream, *network) {
			n := &network{Server: server}
			conn, err := nats.Connect("", nats.InProcessServer(n))
			check(t, err)
			js, err := jetstream.New(conn)
			check(t, err)
			return js, n
		}

		ctx := t.Context()
		js, _ := connect()
		defer js.Conn().Close()
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "jobs", Subjects: []string{"job.*"}})
		check(t, err)
		filters := []pcgroups.PartitioningFilter{{Filter: "job.*", PartitioningWildcards: []int{1}}}
		_, err = pcgroups.CreateElastic(ctx, js, "jobs", "workers", 2, filters, 0, 0)
		check(t, err)
		_, err = pcgroups.AddMembers(ctx, js, "jobs", "workers", []string{"one"})
		check(t, err)

		own, n := connect()
		defer own.Conn().Close()
		var acked atomic.Int32
		work := func(message jetstream.Msg) {
			time.Sleep(first)
			first = 0
			check(t, message.Ack())
			acked.Add(1)
		}
		config := jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait}
		member, err := pcgroups.ElasticConsume(ctx, own, "jobs", "workers", "one", work, config)
		check(t, err)
		defer member.Stop()
		publish := func() {
			for i := range 10 {
				_, err := js.Publish(ctx, fmt.Sprint("job.", i), nil)
				check(t, err)
			}
		}

		publish()
		time.Sleep(time.Minute)
		n.fail(outage)
		acked.Store(0)
		publish()
		time.Sleep(time.Hour)
		fmt.Printf("%s: then %d of 10 messages, %v, %d errors\n",
			name, acked.Load(), own.Conn().Status(), len(member.Done()))
	})
}

func TestMember(t *testing.T) {
	run(t, "outage of 10 s", 0, 10*time.Second, 0)
	run(t, "message of 30 s", 0, 0, 30*time.Second)
	run(t, "both, AckWait 1 min", time.Minute, 10*time.Second, 30*time.Second)
}
GO
go mod init member >/dev/null 2>&1
go get github.com/synadia-io/orbit.go/pcgroups@v0.2.3 github.com/nats-io/nats-server/v2@v2.15.3 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/synadia-io/orbit.go/pcgroups github.com/nats-io/nats-server/v2 github.com/nats-io/nats.go
output=$(go test -vet=off -count=1 -v . | grep then) || { go test -vet=off .; exit 1; }
echo "$output"
expected='outage of 10 s: then 0 of 10 messages, CONNECTED, 0 errors
message of 30 s: then 0 of 10 messages, CONNECTED, 0 errors
both, AckWait 1 min: then 10 of 10 messages, CONNECTED, 0 errors'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
