package backup

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/metadata"
)

// An encrypted backup has a random key of its own, so it does not depend on the keys of its topics. A file with records is a run
// of frames: a size of four bytes, and a box with a piece of the gzip stream. The context of a box is its number and the name of the
// file. The checksum in the sealed manifest shows whether frames are missing at the end.
const (
	backupPurpose = "backup"
	sealedVersion = 3
	maxFrameBytes = 64 << 10 // of the content
)

// sealedManifest is what backup.json holds in an encrypted backup.
type sealedManifest struct {
	Version     int    `json:"version"`
	OperatorKey string `json:"operatorKey"` // its id, for people
	Key         []byte `json:"key"`         // of the backup, wrapped by the operator's
	Manifest    []byte `json:"manifest"`
}

func (t *Topic) isEncrypted() bool { return metadata.IsTrue(t.Settings[metadata.EncryptionKey]) }

// sealManifest returns the content of backup.json for a manifest in JSON.
func sealManifest(manifest []byte, operatorKey keys.Key, c *keys.Cipher) ([]byte, error) {
	return json.MarshalIndent(sealedManifest{Version: sealedVersion, OperatorKey: operatorKey.String(),
		Key: operatorKey.Wrap(backupPurpose, c.Ring()[0]), Manifest: c.Seal(nil, manifest, []byte(manifestName))}, "", " ")
}

// openManifest returns the manifest in the content of backup.json, and the cipher of the backup, which is nil if it is not encrypted.
func openManifest(dir string, content []byte, ring keys.Ring) ([]byte, *keys.Cipher, error) {
	var sealed sealedManifest
	if err := json.Unmarshal(content, &sealed); err != nil {
		return nil, nil, err
	}
	switch {
	case sealed.Version != sealedVersion && ring == nil:
		return content, nil, nil
	case sealed.Version != sealedVersion: // it may have been put in the place of an encrypted one
		return nil, nil, &Error{What: "cannot open " + dir, Why: "it is not encrypted", Advice: "If that is right, leave out the key."}
	}
	key, err := ring.Unwrap(backupPurpose, sealed.Key)
	if _, ok := errors.AsType[*keys.UnknownKeyError](err); ok {
		return nil, nil, &Error{What: "cannot open " + dir, Why: err.Error(), Advice: "Name a file that has this key with --key-file."}
	}
	if err != nil {
		return nil, nil, err
	}
	c := keys.NewCipher(backupPurpose, key)
	content, err = c.Open(sealed.Manifest, []byte(manifestName))
	return content, c, err
}

// frames is the state of a file that is written or read.
type frames struct {
	cipher *keys.Cipher
	name   string
	count  uint64
	buf    []byte
}

func (f *frames) nextContext() []byte {
	f.count++
	return append(binary.BigEndian.AppendUint64(nil, f.count), f.name...)
}

// newFileWriter returns a writer for the named file, which encrypts unless c is nil. The caller flushes it.
func newFileWriter(w io.Writer, c *keys.Cipher, name string) *bufio.Writer {
	if c != nil {
		w = &frameWriter{frames{cipher: c, name: name}, w}
	}
	return bufio.NewWriterSize(w, maxFrameBytes)
}

type frameWriter struct {
	frames
	to io.Writer
}

func (w *frameWriter) Write(b []byte) (written int, err error) {
	for written < len(b) {
		piece := b[written:min(len(b), written+maxFrameBytes)]
		w.buf = w.cipher.Seal(binary.BigEndian.AppendUint32(w.buf[:0], uint32(len(piece))), piece, w.nextContext())
		if _, err := w.to.Write(w.buf); err != nil {
			return written, err
		}
		written += len(piece)
	}
	return written, nil
}

// newFileReader reads what [newFileWriter] has written.
func newFileReader(r io.Reader, c *keys.Cipher, name string) io.Reader {
	if c == nil {
		return r
	}
	return &frameReader{frames: frames{cipher: c, name: name, buf: make([]byte, maxFrameBytes+keys.Overhead)}, from: r}
}

type frameReader struct {
	frames
	from   io.Reader
	opened []byte // the unread part of the last frame
}

func (r *frameReader) Read(b []byte) (n int, err error) {
	if len(r.opened) == 0 {
		if _, err := io.ReadFull(r.from, r.buf[:4]); err != nil {
			return 0, err
		}
		size := binary.BigEndian.Uint32(r.buf)
		if size > maxFrameBytes {
			return 0, keys.ErrNotAuthentic
		}
		box := r.buf[:int(size)+keys.Overhead]
		if _, err := io.ReadFull(r.from, box); err != nil {
			return 0, err
		}
		if r.opened, err = r.cipher.Open(box, r.nextContext()); err != nil {
			return 0, err
		}
	}
	n = copy(b, r.opened)
	r.opened = r.opened[n:]
	return n, nil
}
