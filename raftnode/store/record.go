package store

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// recordFormat is the highest format version of the small JSON files that this release understands. The package
// comment explains when to increase it.
const recordFormat = 1

// maxRecordBytes is the maximum size of a JSON file in the data directory. The largest is peers.json when it lists
// peer.MaxRegistrySize nodes.
const maxRecordBytes = 4 << 20

// recordEnvelope wraps the content of each JSON file in the data directory with fields that verify it. The checksum
// detects a flipped bit, which could otherwise turn one valid node ID into another. The node ID detects an intact
// file that was copied from another node: it must match the ID in membership.json.
type recordEnvelope struct {
	Format        int            `json:"format"`
	File          string         `json:"file"`
	NodeID        string         `json:"node_id"`                  // ID of the node that owns the file
	WriterVersion string         `json:"writer_version,omitempty"` // sidelock version that wrote it; only for errors
	Checksum      string         `json:"checksum"`                 // of all the other fields
	Body          jsontext.Value `json:"body"`
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordChecksum returns the checksum of a record, including any fields added by a later release.
func recordChecksum(raw []byte) string {
	var fields map[string]jsontext.Value
	_ = json.Unmarshal(raw, &fields) // the caller has decoded or encoded the record
	delete(fields, "checksum")
	raw, _ = json.Marshal(fields, json.Deterministic(true)) // as compact JSON
	return fmt.Sprintf("crc32c:%08x", crc32.Checksum(raw, castagnoli))
}

// encodeRecord encodes v as JSON and wraps it in a recordEnvelope. The result is the content to write to path.
func (d *Dir) encodeRecord(path string, v any) ([]byte, error) {
	body, err := json.Marshal(v, json.Deterministic(true))
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", path, err)
	}
	rec := recordEnvelope{
		Format:        recordFormat,
		File:          filepath.Base(path),
		NodeID:        d.nodeID,
		WriterVersion: d.options.ReleaseVersion,
		Body:          body,
	}
	raw, err := json.Marshal(rec)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", path, err)
	}
	rec.Checksum = recordChecksum(raw)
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
	return d.decodeRecord(path, raw, v)
}

// decodeRecord verifies raw, which is the content of the file at path, and decodes it into v.
func (d *Dir) decodeRecord(path string, raw []byte, v any) error {
	var rec recordEnvelope
	if err := json.Unmarshal(raw, &rec); err != nil {
		return &CorruptError{
			File:   path,
			Reason: fmt.Sprintf("the file is corrupt or truncated: %v", err),
			Err:    err,
		}
	}
	sum := recordChecksum(raw)
	node := d.nodeID
	switch {
	case rec.Format > recordFormat:
		return &FormatError{
			File: path,
			Reason: fmt.Sprintf("the file has format %d, but %s supports only up to %d",
				rec.Format, appendReleaseVersion("this release", d.options.ReleaseVersion), recordFormat),
			WriterVersion: rec.WriterVersion,
		}
	case rec.File != filepath.Base(path):
		return &FormatError{
			File:   path,
			Reason: fmt.Sprintf("the file was originally written as %q", rec.File),
		}
	case node != "" && rec.NodeID != node:
		return &CorruptError{
			File: path,
			Reason: fmt.Sprintf(
				"the file belongs to node %q, but %s belongs to node %s: one of them was copied from another directory",
				rec.NodeID, membershipFile, node),
		}
	case sum != rec.Checksum:
		return &CorruptError{
			File: path,
			Reason: fmt.Sprintf("the file's checksum is %s, expected %s",
				sum, rec.Checksum),
		}
	}
	if err := json.Unmarshal(rec.Body, v); err != nil {
		return &FormatError{
			File:          path,
			Reason:        fmt.Sprintf("the file cannot be decoded: %v", err),
			WriterVersion: rec.WriterVersion,
			Err:           err,
		}
	}
	if node == "" {
		d.nodeID = rec.NodeID
	}
	return nil
}

// writeRecord atomically and durably replaces the file at path. After a crash the file has either the old or the new
// content, and once writeRecord returns nil it has the new content. Any error has been reported to Fatal.
func (d *Dir) writeRecord(path string, v any) error {
	return d.failStop.runDiskOp(path, diskOp{description: "a write"}, func() error {
		raw, err := d.encodeRecord(path, v)
		if err != nil {
			return err
		}
		return writeFileAtomic(path, raw)
	})
}

// writeFileAtomic writes a temporary file and renames it to path. It syncs the file and the directory.
func writeFileAtomic(path string, content []byte) error {
	f, err := createTempFile(path)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err == nil {
		err = syncDir(filepath.Dir(path))
	}
	return err
}

// createTempFile opens an empty temporary file that will replace the one at path.
func createTempFile(path string) (*os.File, error) {
	return os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, privateFileMode)
}

// All files and directories are accessible only to their owner.
const (
	privateFileMode = 0o600
	privateDirMode  = 0o700
)

// exists reports whether there is a file at path. It returns an error if that cannot be determined.
func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
