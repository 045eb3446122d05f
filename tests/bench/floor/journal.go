package main

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	journalSize = 256 << 20
	blockSize   = 4 << 10
	maxWrite    = 4 << 20
	ownWrite    = 32 << 10 // from this size on, a write of its own costs less than the copy into a group
)

// journal is a file that is overwritten in a circle, with direct I/O. All its blocks have been written before, so a sync
// has no metadata of the file system to commit.
type journal struct {
	file *os.File

	writing sync.Mutex // held by the connection that writes a group
	spare   []byte     // guarded by writing

	mu      sync.Mutex
	pos     int64  // of the next write
	waiting []byte // the requests of next
	next    *group // nil if no request waits
}

// group is the small requests that one write makes durable.
type group struct {
	done chan struct{}
	err  error // read after done
}

// alignedBuffer returns memory that direct I/O accepts.
func alignedBuffer(size int) ([]byte, error) {
	buffer, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err == nil && size >= maxWrite {
		unix.Madvise(buffer, unix.MADV_HUGEPAGE) // a write then has fewer pages to pin, and fewer pieces for the device
	}
	return buffer, err
}

func openJournal(dir string) (*journal, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(dir+"/journal", os.O_CREATE|os.O_WRONLY|unix.O_DIRECT, 0o644)
	if err != nil {
		return nil, err
	}
	const groupSize = 64 << 20 // ownWrite for each of 2,048 connections; only the pages in use take memory
	buffers, err := alignedBuffer(2 * groupSize)
	if err != nil {
		return nil, err
	}
	j := &journal{file: file, waiting: buffers[:0:groupSize], spare: buffers[groupSize:groupSize]}
	for range journalSize / maxWrite {
		if err := j.write(buffers[:maxWrite]); err != nil {
			return nil, err
		}
	}
	return j, nil
}

// commit returns when data, which begins an aligned buffer, is durable. The first connection of a group writes the group
// itself, and others join while it waits for the write before. So a connection that is alone wakes no other goroutine.
func (j *journal) commit(data []byte) error {
	if len(data) >= ownWrite {
		return j.write(data)
	}
	j.mu.Lock()
	j.waiting = append(j.waiting, data...)
	if g := j.next; g != nil {
		j.mu.Unlock()
		<-g.done
		return g.err
	}
	g := &group{done: make(chan struct{})}
	j.next = g
	j.mu.Unlock()

	j.writing.Lock()
	j.mu.Lock()
	j.waiting, j.spare, j.next = j.spare[:0], j.waiting, nil
	j.mu.Unlock()
	g.err = j.write(j.spare)
	j.writing.Unlock()
	close(g.done)
	return g.err
}

// write writes and syncs data, with the bytes that follow it up to the end of a block. Several writes may be under way.
func (j *journal) write(data []byte) error {
	data = data[:(len(data)+blockSize-1)/blockSize*blockSize]
	j.mu.Lock()
	if j.pos+int64(len(data)) > journalSize {
		j.pos = 0
	}
	pos := j.pos
	j.pos += int64(len(data))
	j.mu.Unlock()
	// Go's scheduler does not see these calls. Otherwise it would hand the processor to another thread during each of them,
	// which costs about a quarter of the rate of small requests. So the program needs more processors than there are cores.
	written, _, errno := unix.RawSyscall6(unix.SYS_PWRITE64, j.file.Fd(), uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)), uintptr(pos), 0, 0)
	if errno != 0 || int(written) != len(data) {
		return fmt.Errorf("write %d bytes to the journal: result %d, error number %d", len(data), int(written), errno)
	}
	for {
		_, _, errno := unix.RawSyscall(unix.SYS_FDATASYNC, j.file.Fd(), 0, 0)
		if errno == 0 {
			return nil
		}
		if errno != unix.EINTR {
			return fmt.Errorf("sync the journal: %w", errno)
		}
	}
}

// measureDisk prints what one writer gets from the disk.
func (j *journal) measureDisk(each time.Duration) error {
	data := j.spare[:maxWrite]
	for i := range data {
		data[i] = byte(i) // a virtual disk may treat zeros specially
	}
	small, err := j.medianWrite(data[:blockSize], each, 0)
	if err != nil {
		return err
	}
	afterPause, err := j.medianWrite(data[:blockSize], each, 10*time.Millisecond)
	if err != nil {
		return err
	}
	began, written := time.Now(), 0
	for ; time.Since(began) < each; written += len(data) {
		if err := j.write(data); err != nil {
			return err
		}
	}
	fmt.Println(small.Nanoseconds(), afterPause.Nanoseconds(), float64(written)/time.Since(began).Seconds())
	return nil
}

// medianWrite repeats a synced write for some time, with a pause before each.
func (j *journal) medianWrite(data []byte, length, pause time.Duration) (time.Duration, error) {
	var times []time.Duration
	for began := time.Now(); len(times) == 0 || time.Since(began) < length; {
		time.Sleep(pause)
		before := time.Now()
		if err := j.write(data); err != nil {
			return 0, err
		}
		times = append(times, time.Since(before))
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}
