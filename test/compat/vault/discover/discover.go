// Package discover replaces a library with the clients of 15 clouds. Vault needs them only to find servers
// for its own Raft storage.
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
