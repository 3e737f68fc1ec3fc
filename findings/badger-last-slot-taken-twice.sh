#!/usr/bin/env bash
# Topic: Locks and leases
# Badger 4.9.6: two serializable transactions both take the last free slot of a semaphore.
#
# Expected by most people: transactions are serializable, and the documentation rules out write
# skew. If two transactions count the holders of a semaphore, and then both add a key, the second
# commit fails with ErrConflict.
#
# Observed: both commits succeed, and the semaphore has one holder too many. ErrConflict is
# returned only if a transaction has read a key that the other one writes. The new keys did not
# exist at that time.
#
# Source: Item in iterator.go records the keys that an iterator returns, and hasConflict in txn.go
# compares only these keys. The scanned range is not recorded, so a new key in it is no conflict.
# Let each transaction also read and write one fixed key per range.
set -euo pipefail

version=v4.9.6
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >main.go <<'GO'
package main

import (
	"fmt"

	"github.com/dgraph-io/badger/v4"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// holders counts the keys of a semaphore.
func holders(txn *badger.Txn) (count int) {
	options := badger.DefaultIteratorOptions
	options.Prefix = []byte("semaphore/")
	it := txn.NewIterator(options)
	defer it.Close()
	for it.Rewind(); it.Valid(); it.Next() {
		it.Item()
		count++
	}
	return count
}

// acquire takes a slot if there are fewer than two holders.
func acquire(txn *badger.Txn, name string, guard bool) {
	if guard {
		if _, err := txn.Get([]byte("guard")); err != badger.ErrKeyNotFound {
			check(err)
		}
		check(txn.Set([]byte("guard"), nil))
	}
	if holders(txn) < 2 {
		check(txn.Set([]byte("semaphore/"+name), nil))
	}
}

func main() {
	for _, guard := range []bool{false, true} {
		db, err := badger.Open(badger.DefaultOptions("").WithInMemory(true).WithLogger(nil))
		check(err)
		check(db.Update(func(txn *badger.Txn) error {
			acquire(txn, "one", guard)
			return nil
		}))
		two, three := db.NewTransaction(true), db.NewTransaction(true)
		acquire(two, "two", guard)
		acquire(three, "three", guard)
		fmt.Println("with a key for the range:", guard)
		fmt.Println("  second holder:", two.Commit())
		fmt.Println("  third holder:", three.Commit())
		check(db.View(func(txn *badger.Txn) error {
			fmt.Println("  holders of the semaphore for two:", holders(txn))
			return nil
		}))
		check(db.Close())
	}
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/dgraph-io/badger/v4@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "Badger $version"
output=$(go run .)
echo "$output"
expected='with a key for the range: false
  second holder: <nil>
  third holder: <nil>
  holders of the semaphore for two: 3
with a key for the range: true
  second holder: <nil>
  third holder: Transaction Conflict. Please retry
  holders of the semaphore for two: 2'
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
