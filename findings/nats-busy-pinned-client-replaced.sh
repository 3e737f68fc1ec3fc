#!/usr/bin/env bash
# Topic: Job queues and messaging
# nats-server 2.15.3: a pinned client is replaced after two minutes, while it still processes
# messages.
#
# Expected by most people: with PriorityPolicyPinned, one client gets all messages, and the others
# stand by until it fails. So messages are processed in order, and never by two clients at a time.
#
# Observed: a healthy client needs one second for each message of a long queue. After two minutes,
# the server also delivers messages to the second client. From then on both clients process
# messages at the same time, without an error. PinnedTTL and the options of Consume are the
# defaults. A test with a short queue does not show it.
#
# Source: setPinnedTimer in server/consumer.go resets the timeout on a pull request, and not on an
# acknowledgement. Consume in nats.go requests 500 messages, and sends the next request after 250
# of them. Set PinnedTTL to more than the time for 250 messages, or use PullMaxMessages.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >pinned_test.go <<'GO'
package finding

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// run lets two clients work on a queue for ten minutes, and prints when each one has worked.
func run(t *testing.T, name string, options ...jetstream.PullConsumeOpt) {
	synctest.Test(t, func(t *testing.T) {
		server, err := server.NewServer(&server.Options{
			DontListen: true, JetStream: true, StoreDir: t.TempDir(), NoLog: true, NoSigs: true,
		})
		check(t, err)
		defer time.Sleep(time.Minute) // for the last messages
		server.Start()
		defer server.WaitForShutdown()
		defer server.Shutdown()
		connect := func() jetstream.JetStream {
			conn, err := nats.Connect("", nats.InProcessServer(server))
			check(t, err)
			js, err := jetstream.New(conn)
			check(t, err)
			return js
		}

		js := connect()
		defer js.Conn().Close()
		stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "jobs", Subjects: []string{"job"}})
		check(t, err)
		_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{
			Durable:        "workers",
			AckWait:        time.Hour,
			PriorityPolicy: jetstream.PriorityPolicyPinned,
			PriorityGroups: []string{"all"},
		})
		check(t, err)
		for range 1000 {
			_, err := js.Publish(t.Context(), "job", nil)
			check(t, err)
		}

		start := time.Now()
		var mu sync.Mutex
		var first, last [2]time.Duration // message of each client
		for client := range 2 {
			js := connect()
			defer js.Conn().Close()
			consumer, err := js.Consumer(t.Context(), "jobs", "workers")
			check(t, err)
			work := func(message jetstream.Msg) {
				mu.Lock()
				last[client] = time.Since(start).Round(time.Minute)
				if first[client] == 0 {
					first[client] = last[client]
				}
				mu.Unlock()
				time.Sleep(time.Second)
				message.Ack()
			}
			consuming, err := consumer.Consume(work, append(options, jetstream.PullPriorityGroup("all"))...)
			check(t, err)
			defer consuming.Stop()
			time.Sleep(time.Second)
		}
		time.Sleep(10 * time.Minute)
		mu.Lock()
		defer mu.Unlock()
		fmt.Printf("%s: the first client works until %v", name, last[0])
		if first[1] != 0 {
			fmt.Printf(", the second from %v until %v", first[1], last[1])
		}
		fmt.Println()
	})
}

func TestPinned(t *testing.T) {
	run(t, "default")
	run(t, "one message at a time", jetstream.PullMaxMessages(1))
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/nats-io/nats-server/v2@v2.15.3 github.com/nats-io/nats.go@v1.56.0 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/nats-io/nats-server/v2 github.com/nats-io/nats.go
output=$(go test -vet=off -count=1 -v . | grep works) || { go test -vet=off .; exit 1; }
echo "$output"
expected='default: the first client works until 8m0s, the second from 2m0s until 10m0s
one message at a time: the first client works until 10m0s'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
