package backup

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"
)

// A consumer can commit any text with an offset, and that text can name other offsets. Confluent's parallel consumer lists
// there which of the following records it has finished. If these offsets mean other records in the target, it skips them.
// So the metadata goes along only if every record of the partition keeps its offset, or if it is known to have no offsets.

func hasMetadata(t *Topic) bool {
	return slices.ContainsFunc(t.Offsets, func(o Offset) bool { return o.Metadata != "" })
}

// addEndsTo calls addEnds for the topics that need it, and returns the error of each topic. A topic with an error loses its offsets.
func (c *Cluster) addEndsTo(ctx context.Context, topics []*Topic) []error {
	errs := make([]error, len(topics))
	if !slices.ContainsFunc(topics, hasMetadata) {
		return errs
	}
	ends := c.listTopics(ctx, namesOf(topics), c.admin().ListEndOffsets)
	for i, t := range topics {
		if hasMetadata(t) {
			errs[i] = t.addEnds(ends)
		}
		if errs[i] != nil {
			t.Offsets = nil
		}
	}
	return errs
}

// addEnds sets End in the offsets that have metadata. The ends are listed after the offsets were read, and before the records are.
func (t *Topic) addEnds(listed listing) error {
	ends, err := listed.of(t.Name)
	if err != nil {
		return err
	}
	t.Offsets = slices.Clone(t.Offsets) // a topic that is saved once more begins with the offsets as they were read
	for i, o := range t.Offsets {
		switch {
		case o.Metadata == "" || int(o.Partition) >= len(ends):
		case ends[o.Partition].Err == nil:
			t.Offsets[i].End = ends[o.Partition].Offset
		case mayNameOffsets(o.Metadata): // without the end, nothing could show that it keeps its meaning
			t.Offsets[i].Metadata = ""
		}
	}
	return nil
}

// mayNameOffsets reports whether metadata may lose its meaning when the offsets of records change.
func mayNameOffsets(metadata string) bool { return metadata != "" && !isStreamTime(metadata) }

// isStreamTime reports whether metadata has the form that Kafka Streams commits. That has only times, in Base64:
//
//	version      1   1 or 2
//	stream time  8
//	count        4   only in version 2, and only if processors have entries
//	entries          each has the length of a name (4), the name, and a time (8)
func isStreamTime(metadata string) bool {
	const timeSize, lengthSize = 8, 4
	b, err := base64.StdEncoding.DecodeString(metadata)
	if err != nil || len(b) < 1+timeSize {
		return false
	}
	version, rest := b[0], b[1+timeSize:]
	if len(rest) == 0 {
		return version == 1 || version == 2
	}
	if version != 2 || len(rest) < lengthSize {
		return false
	}
	count := binary.BigEndian.Uint32(rest)
	rest = rest[lengthSize:]
	for ; count > 0 && len(rest) >= lengthSize; count-- {
		size := lengthSize + int64(binary.BigEndian.Uint32(rest)) + timeSize
		if size > int64(len(rest)) {
			return false
		}
		rest = rest[size:]
	}
	return count == 0 && len(rest) == 0
}
