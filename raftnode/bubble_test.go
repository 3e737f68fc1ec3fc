package raftnode

import (
	"fmt"
	"regexp"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
)

var bubbleNamePattern = regexp.MustCompile(`synctest bubble \d+`)

// runBubble is like synctest.Test, but tolerates the two goroutines that hashicorp/raft 1.7.3 can leave blocked when a
// leadership transfer fails. Any test can cause that by chance, because a leader transfers its leadership when it shuts
// down. Every other leak still fails the test.
func runBubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	var bubble string
	defer func() {
		p := recover()
		leaked := strings.Contains(fmt.Sprint(p), "blocked goroutines remain")
		if p != nil && (!leaked || !onlyTransferLeaked(bubble)) {
			panic(p)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		bubble = bubbleNamePattern.FindString(string(debug.Stack()))
		f(t)
	})
}

// onlyTransferLeaked reports whether all goroutines that remain in a bubble belong to leadership transfers.
func onlyTransferLeaked(bubble string) bool {
	var stacks strings.Builder
	if err := pprof.Lookup("goroutine").WriteTo(&stacks, 2); err != nil {
		return false
	}
	found := false
	for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
		if bubbleNamePattern.FindString(stack) != bubble {
			continue
		}
		if !strings.Contains(stack, "created by github.com/hashicorp/raft.(*Raft).leaderLoop") {
			return false
		}
		found = true
	}
	return found
}
