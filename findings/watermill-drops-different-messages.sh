#!/usr/bin/env bash
# Topic: Job queues and messaging
# watermill 1.5.2: the Deduplicator drops most messages that differ only in a number.
#
# Expected by most people: the Deduplicator lets one of several equal messages through within a
# minute. The default hash is fast and has 32 bits, so two different messages are taken for equal
# once in four billion pairs. The documentation only calls collisions unavoidable.
#
# Observed: of 1,000 different orders with consecutive numbers, the handler gets 352. The others are
# acknowledged as duplicates, without an error or a log line. Order 1101 is lost because of order
# 1020, for example. A message whose handler fails is lost as well, with any hash: it comes again,
# and counts as a duplicate of itself.
#
# Source: NewMessageHasherAdler32 in message/router/middleware/deduplicator.go. Adler-32 only adds
# up the bytes, and these sums, so many short texts have the same hash. Use NewMessageHasherSHA256.
# IsDuplicate records a message before it is handled. If a handler can fail, let it keep its own
# record of what is done.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// run publishes a number of different orders, and returns how many of them the handler accepts.
// At the first attempt it fails for each order if fails is set.
func run(orders int, fails bool, middlewares ...message.HandlerMiddleware) int {
	queue := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true},
		watermill.NopLogger{})
	router, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	check(err)
	router.AddMiddleware(middlewares...)
	attempts := map[string]int{}
	accepted := map[string]bool{}
	router.AddConsumerHandler("ship", "orders", queue, func(m *message.Message) error {
		order := string(m.Payload)
		attempts[order]++
		if fails && attempts[order] == 1 {
			return errors.New("database is restarting")
		}
		accepted[order] = true
		return nil
	})
	go func() { check(router.Run(context.Background())) }()
	<-router.Running()
	for i := range orders {
		payload := fmt.Sprintf(`{"order":%d}`, 1000+i)
		check(queue.Publish("orders", message.NewMessage(watermill.NewUUID(), []byte(payload))))
	}
	check(router.Close())
	return len(accepted)
}

func main() {
	standard := &middleware.Deduplicator{}
	sha := &middleware.Deduplicator{KeyFactory: middleware.NewMessageHasherSHA256(math.MaxInt64)}
	fmt.Println("1000 orders, handled without a Deduplicator:", run(1000, false))
	fmt.Println("1000 orders, handled with the default:", run(1000, false, standard.Middleware))
	fmt.Println("1000 orders, handled with SHA-256:", run(1000, false, sha.Middleware))
	sha = &middleware.Deduplicator{KeyFactory: middleware.NewMessageHasherSHA256(math.MaxInt64)}
	fmt.Println("10 orders that fail once, handled without a Deduplicator:", run(10, true))
	fmt.Println("10 orders that fail once, handled with SHA-256:", run(10, true, sha.Middleware))
}
GO
go mod init finding >/dev/null 2>&1
go get github.com/ThreeDotsLabs/watermill@v1.5.2 >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
go list -m github.com/ThreeDotsLabs/watermill
output=$(go run .)
echo "$output"
expected='1000 orders, handled without a Deduplicator: 1000
1000 orders, handled with the default: 352
1000 orders, handled with SHA-256: 1000
10 orders that fail once, handled without a Deduplicator: 10
10 orders that fail once, handled with SHA-256: 0'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
