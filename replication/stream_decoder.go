package replication

import (
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// streamDecoder decodes the frames from a leader. Even for a malformed frame, it uses no more memory than its histories and
// [protocol.MaxSectionBytes]. See [StreamCompression] for sections and histories.
type streamDecoder struct {
	pieces    *compress.Pieces
	histories []compress.HistoryReader // as many as the follower has granted; each allocates its memory at its first use
}

var (
	errSectionsTooLarge = errors.New("the sections of a frame are too large, or lie in each other")
	errSectionChecksum  = errors.New("the checksum is wrong")
)

// decode calls use for each message of a frame, including the messages in compressed sections. A message's batches are valid only
// during that call. After an error, the decoder must not be used again.
func (d *streamDecoder) decode(frame []byte, use func(protocol.LeaderMessage)) error {
	return d.decodeWithin(frame, protocol.MaxSectionBytes, use)
}

// decodeWithin decodes messages. room limits the total uncompressed size of the sections among them. A room of 0 forbids
// sections, which is how decodeSection rejects nested sections.
func (d *streamDecoder) decodeWithin(messages []byte, room uint32, use func(protocol.LeaderMessage)) error {
	for r := protocol.NewReader(messages); r.Remaining() > 0; {
		m, err := protocol.ReadLeaderMessage(&r)
		switch {
		case err != nil:
			return err
		case m.Section.Size == 0:
			use(m)
		case m.Section.Size > room:
			return errSectionsTooLarge
		default:
			room -= m.Section.Size
			if err := d.decodeSection(m.Section, use); err != nil {
				return fmt.Errorf("decode a section with history %d: %w", m.Section.History, err)
			}
		}
	}
	return nil
}

func (d *streamDecoder) decodeSection(s protocol.StreamSection, use func(protocol.LeaderMessage)) error {
	buffer := sectionBuffers.Get().(*[]byte)
	defer sectionBuffers.Put(buffer)
	*buffer = slices.Grow((*buffer)[:0], int(s.Size))
	content := (*buffer)[:s.Size]
	if err := d.decompress(content, s); err != nil {
		return err
	}
	if sectionChecksum(content) != s.Checksum {
		return errSectionChecksum
	}
	return d.decodeWithin(content, 0, use)
}

func (d *streamDecoder) decompress(content []byte, s protocol.StreamSection) error {
	if s.History == 0 {
		return d.pieces.ReadPiece(content, s.Compressed)
	}
	if s.History > uint32(len(d.histories)) {
		return fmt.Errorf("only %d histories were granted", len(d.histories))
	}
	h := &d.histories[s.History-1]
	if s.IsFirst {
		h.Forget()
	}
	return h.ReadPiece(content, s.Compressed)
}

// historiesFor returns how many histories this broker grants a leader on each stream.
func (m *Manager) historiesFor(leader int32) int {
	if m.opts.Compression == nil {
		return 0
	}
	ofStream, _ := m.opts.Compression.Histories(leader)
	return ofStream
}
