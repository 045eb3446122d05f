package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
)

// followers are connections to floors that get what was appended here for acks=all. They get the request
// as it came, with the batch sent from the file and acks=1, and respond to it.
type followers []follower

type follower struct {
	conn *net.TCPConn
	in   *bufio.Reader
}

func dialFollowers(addrs []string) (all followers, err error) {
	for _, addr := range addrs {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			all.close()
			return nil, err
		}
		all = append(all, follower{conn.(*net.TCPConn), bufio.NewReader(conn)})
	}
	return all, nil
}

func (all followers) close() {
	for _, f := range all {
		f.conn.Close()
	}
}

// replicate returns when all followers have written the batch of a request, which lies in frame at from and in file at pos.
func (all followers) replicate(frame []byte, acksPos, from, size int, file *os.File, pos int64) error {
	binary.BigEndian.PutUint16(frame[acksPos:], 1)
	head := binary.BigEndian.AppendUint32(nil, uint32(len(frame)))
	head = append(head, frame[:from]...)
	for _, f := range all {
		if _, err := f.conn.Write(head); err != nil {
			return err
		}
		if err := sendFile(f.conn, file, pos, size); err != nil {
			return err
		}
		if _, err := f.conn.Write(frame[from+size:]); err != nil {
			return err
		}
	}
	for _, f := range all {
		var size [4]byte
		if _, err := io.ReadFull(f.in, size[:]); err != nil {
			return err
		}
		if _, err := f.in.Discard(int(binary.BigEndian.Uint32(size[:]))); err != nil {
			return err
		}
	}
	return nil
}

func sendFile(conn *net.TCPConn, file *os.File, pos int64, size int) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Write(func(fd uintptr) bool {
		for size > 0 {
			n, err := syscall.Sendfile(int(fd), int(file.Fd()), &pos, size)
			if err == syscall.EAGAIN {
				return false
			}
			if err == syscall.EINTR {
				continue
			}
			if err != nil || n == 0 {
				failed = fmt.Errorf("send %d more bytes of %s: %w", size, file.Name(), err)
				return true
			}
			size -= n
		}
		return true
	})
	if err == nil {
		err = failed
	}
	return err
}
