package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// recordFormat is the highest format version of the small JSON files that this release understands. The package
// comment explains when to increase it.
const recordFormat = 1

// envelope wraps the content of the small JSON files. Its checksum detects a flipped bit, which could turn a node ID
// into another valid one. Its node ID detects a valid file from another directory; membership.json determines the ID
// of this node.
type envelope struct {
	Format   int            `json:"format"`
	File     string         `json:"file"`
	Node     string         `json:"node"`              // ID of the node that owns the file
	Release  string         `json:"release,omitempty"` // the release of sidelock that wrote it; for information only
	Checksum string         `json:"checksum"`          // of all the other fields
	Body     jsontext.Value `json:"body"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the checksum of a record, including any fields added by a later release.
func checksum(raw []byte) string {
	var fields map[string]jsontext.Value
	_ = json.Unmarshal(raw, &fields) // the caller has decoded or encoded the record
	delete(fields, "checksum")
	raw, _ = json.Marshal(fields, json.Deterministic(true)) // as compact JSON
	return fmt.Sprintf("crc32c:%08x", crc32.Checksum(raw, castagnoli))
}

// encode returns v as the content of the file at path.
func (d *Dir) encode(path string, v any) ([]byte, error) {
	body, err := json.Marshal(v, json.Deterministic(true))
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", path, err)
	}
	rec := envelope{Format: recordFormat, File: filepath.Base(path), Node: d.nodeID, Release: d.options.Release, Body: body}
	raw, err := json.Marshal(rec)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", path, err)
	}
	rec.Checksum = checksum(raw)
	raw, err = json.Marshal(rec, jsontext.WithIndent("  "))
	return append(raw, '\n'), err
}

// readRecord reads the file at path into v, and verifies it. If the file is missing, it returns
// fs.ErrNotExist.
func (d *Dir) readRecord(path string, v any) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxRecordBytes))
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return d.decode(path, raw, v)
}

// decode verifies raw, which is the content of the file at path, and decodes it into v.
func (d *Dir) decode(path string, raw []byte, v any) error {
	var rec envelope
	if err := json.Unmarshal(raw, &rec); err != nil {
		return &CorruptError{File: path, Reason: fmt.Sprintf("is corrupt or truncated: %v", err), Err: err}
	}
	sum, node := checksum(raw), d.nodeID
	switch {
	case rec.Format > recordFormat:
		return &FormatError{File: path, Reason: fmt.Sprintf("has format %d, but %s supports %d", rec.Format,
			withRelease("this release", d.options.Release), recordFormat), Release: rec.Release}
	case rec.File != filepath.Base(path):
		return &FormatError{File: path, Reason: fmt.Sprintf("has the content of %q", rec.File)}
	case node != "" && rec.Node != node:
		return &CorruptError{File: path, Reason: fmt.Sprintf(
			"belongs to node %q, but %s belongs to node %s: one of them was copied from another directory",
			rec.Node, membershipFile,
			node)}
	case sum != rec.Checksum:
		return &CorruptError{File: path, Reason: fmt.Sprintf("checksum is %s, expected %s", sum, rec.Checksum)}
	}
	if err := json.Unmarshal(rec.Body, v); err != nil {
		return &FormatError{File: path, Reason: fmt.Sprintf("cannot be decoded: %v", err), Release: rec.Release, Err: err}
	}
	if node == "" {
		d.nodeID = rec.Node
	}
	return nil
}

// writeRecord atomically and durably replaces the file at path. After a crash the file has either the old or the new
// content, and once writeRecord returns nil it has the new content. Any error has been reported to Fatal.
func (d *Dir) writeRecord(path string, v any) error {
	return d.fail.do(path, diskOp{description: "a write"}, func() error {
		raw, err := d.encode(path, v)
		if err != nil {
			return err
		}
		return writeFile(path, raw, true)
	})
}

// writeFile writes a temporary file and renames it to path. If durable is set, it syncs the file
// and the directory.
func writeFile(path string, content []byte, durable bool) error {
	f, err := openTemp(path)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil && durable {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err == nil && durable {
		err = syncDir(filepath.Dir(path))
	}
	return err
}

// openTemp opens an empty temporary file that will replace the one at path.
func openTemp(path string) (*os.File, error) {
	f, err := os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, privateFileMode)
	if err != nil {
		return nil, err
	}
	return f, preserveOwner(f, path)
}

// preserveOwner gives f the owner of the file at path, which f replaces, if this process runs as root. Otherwise a
// command that root runs on the directory of a stopped node would change the owner. Other users may not change
// ownership, although they can replace another user's file if the directory is writable by their group.
func preserveOwner(f *os.File, path string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	uid, gid, ok := ownerOf(info)
	if !ok || uid == 0 {
		return nil
	}
	return f.Chown(uid, gid)
}

// All files and directories are accessible only to their owner.
const (
	privateFileMode = 0o600
	privateDirMode  = 0o700
)

// syncDir makes the entries of a directory durable.
func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// exists reports whether there is a file at path. It returns an error if that cannot be determined.
func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
