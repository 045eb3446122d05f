// Command floor is a toy that does as little as a durable produce path can: it reads frames, checks the CRC of each batch,
// patches its offset, writes it to a journal, syncs that, and responds. What it costs is the floor that the broker's figures
// are held against. It keeps no log that could be read, and it knows nothing but Produce of version 9 with one partition.
//
//	floor [-followers ADDRESSES] DIRECTORY LISTEN-ADDRESS
//	floor -disk DURATION DIRECTORY
//
// With -followers it has other floors write what comes with acks=all before it responds. With -disk it serves nothing. It
// prints the median time of a synced write of 4 KB in nanoseconds, and the bytes a second of synced writes of 4 MB.
package main

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "floor:", err)
		os.Exit(1)
	}
}

func run() error {
	others := flag.String("followers", "", "addresses of other floors, parted by commas")
	disk := flag.Duration("disk", 0, "measure the disk alone, for this time with each size")
	flag.Parse()
	if (*disk > 0 && flag.NArg() != 1) || (*disk <= 0 && flag.NArg() != 2) {
		return errors.New("the arguments are a directory and, without -disk, an address")
	}
	j, err := openJournal(flag.Arg(0))
	if err != nil {
		return err
	}
	if *disk > 0 {
		return j.measureDisk(*disk)
	}
	runtime.GOMAXPROCS(2 * runtime.NumCPU()) // see journal.write
	f := &floor{journal: j}
	if *others != "" {
		f.followers = strings.Split(*others, ",")
	}
	listener, err := net.Listen("tcp", flag.Arg(1))
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			if err := f.serve(conn); !errors.Is(err, io.EOF) {
				fmt.Fprintln(os.Stderr, "floor:", err)
			}
		}()
	}
}

type floor struct {
	journal    *journal
	followers  []string     // addresses
	nextOffset atomic.Int64 // all partitions share it
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// serve handles all requests that one read has completed together. The buffer is aligned, so the journal can write from it.
func (f *floor) serve(conn net.Conn) error {
	in, err := alignedBuffer(2 * ownWrite)
	if err != nil {
		return err
	}
	defer func() { unix.Munmap(in) }()
	c := connection{floor: f}
	defer func() { c.others.close() }()
	for have := 0; have < len(in); {
		n, err := conn.Read(in[have:])
		if err != nil {
			return err
		}
		have += n
		if have == len(in) && have < maxWrite {
			larger, err := alignedBuffer(maxWrite)
			if err != nil {
				return err
			}
			copy(larger, in)
			unix.Munmap(in)
			in = larger
		}
		end, requests := 0, 0
		for ; end+4 <= have; requests++ {
			next := end + 4 + int(binary.BigEndian.Uint32(in[end:]))
			if next > have {
				break
			}
			if err := c.accept(in[end+4 : next]); err != nil {
				return err
			}
			end = next
		}
		if requests == 0 {
			continue
		}
		// The followers get the requests first, so that their syncs overlap with ours.
		if err := errors.Join(c.others.send(in[:end]), f.journal.commit(in[:end]), c.others.await(requests)); err != nil {
			return err
		}
		if _, err := conn.Write(c.responses); err != nil {
			return err
		}
		c.responses = c.responses[:0]
		have = copy(in, in[end:have])
	}
	return errors.New("a request is larger than the buffer")
}

// connection is the state of one client. All its requests have the same partition and the same acks.
type connection struct {
	*floor
	others    followers
	pattern   []byte // of a response
	offsetPos int    // in pattern
	responses []byte // that wait for the sync
}

// accept checks a request, gives its batch an offset, and prepares the response.
func (c *connection) accept(frame []byte) error {
	topic, index, acksPos, batch, err := parse(frame)
	if err != nil {
		return err
	}
	if crc32.Checksum(batch[21:], castagnoli) != binary.BigEndian.Uint32(batch[17:]) {
		return errors.New("a batch has a wrong checksum")
	}
	if c.pattern == nil {
		c.pattern, c.offsetPos = encodeResponse(string(topic), index)
		if int16(binary.BigEndian.Uint16(frame[acksPos:])) == -1 {
			if c.others, err = dialFollowers(c.followers); err != nil {
				return err
			}
		}
	}
	binary.BigEndian.PutUint16(frame[acksPos:], 1) // the followers must not pass the request on
	records := int64(binary.BigEndian.Uint32(batch[23:])) + 1
	offset := uint64(c.nextOffset.Add(records) - records)
	binary.BigEndian.PutUint64(batch, offset)
	copy(c.pattern[4:8], frame[4:8]) // correlation id
	binary.BigEndian.PutUint64(c.pattern[c.offsetPos:], offset)
	c.responses = append(c.responses, c.pattern...)
	return nil
}

var errNotOurs = errors.New("not a Produce of version 9 with one partition")

// parse finds the topic, the partition, the place of the acks and the batch in a request.
func parse(b []byte) (topic []byte, index int32, acksPos int, batch []byte, err error) {
	if len(b) < 10 || binary.BigEndian.Uint32(b) != 9 { // key 0, version 9
		return nil, 0, 0, nil, errNotOurs
	}
	pos := 10 + int(binary.BigEndian.Uint16(b[8:])) + 1 // client id, tags
	acksPos = pos + 1                                   // behind the transactional id
	pos += 1 + 2 + 4 + 1                                // and then timeout, topic count
	if pos >= len(b) {
		return nil, 0, 0, nil, errNotOurs
	}
	nameSize := int(b[pos]) - 1
	pos++
	if pos+nameSize+1+4 >= len(b) {
		return nil, 0, 0, nil, errNotOurs
	}
	topic = b[pos : pos+nameSize]
	pos += nameSize + 1
	index = int32(binary.BigEndian.Uint32(b[pos:]))
	pos += 4
	size, n := binary.Uvarint(b[pos:])
	pos += n
	if n <= 0 || size < 62 || size-1 > uint64(len(b)-pos) {
		return nil, 0, 0, nil, errNotOurs
	}
	return topic, index, acksPos, b[pos : pos+int(size-1)], nil
}

// encodeResponse encodes the response to a request for one partition and says where the offset
// stands in it.
func encodeResponse(topic string, index int32) (pattern []byte, offsetPos int) {
	r := kmsg.NewPtrProduceResponse()
	r.Version = 9
	t := kmsg.NewProduceResponseTopic()
	t.Topic = topic
	p := kmsg.NewProduceResponseTopicPartition()
	p.Partition = index
	t.Partitions = append(t.Partitions, p)
	r.Topics = append(r.Topics, t)
	body := r.AppendTo(nil)
	pattern = binary.BigEndian.AppendUint32(nil, uint32(5+len(body)))
	pattern = append(pattern, 0, 0, 0, 0, 0) // correlation id, tags
	pattern = append(pattern, body...)
	return pattern, 9 + 1 + 1 + len(topic) + 1 + 4 + 2
}
