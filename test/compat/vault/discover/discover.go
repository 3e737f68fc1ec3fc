// Package discover is a stub for a library that imports the clients of 15 cloud providers. Vault uses them only to
// discover peers for its own Raft storage.
package discover

import (
	"errors"
	"log"
)

type Discover struct{}

type Provider any

type Option func(*Discover) error

var Providers map[string]Provider

func New(...Option) (*Discover, error) { return &Discover{}, nil }

func WithProviders(map[string]Provider) Option { return nil }

func (*Discover) Addrs(string, *log.Logger) ([]string, error) { return nil, errors.ErrUnsupported }
