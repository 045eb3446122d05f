package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
)

// followers are connections to floors that get what has come here with acks=all. They get the requests with acks=1.
type followers []follower

type follower struct {
	conn net.Conn
	in   *bufio.Reader
}

func dialFollowers(addrs []string) (all followers, err error) {
	for _, addr := range addrs {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			all.close()
			return nil, err
		}
		all = append(all, follower{conn, bufio.NewReader(conn)})
	}
	return all, nil
}

func (all followers) close() {
	for _, f := range all {
		f.conn.Close()
	}
}

func (all followers) send(requests []byte) error {
	for _, f := range all {
		if _, err := f.conn.Write(requests); err != nil {
			return err
		}
	}
	return nil
}

// await returns when each follower has responded to so many requests.
func (all followers) await(requests int) error {
	for _, f := range all {
		for range requests {
			var size [4]byte
			if _, err := io.ReadFull(f.in, size[:]); err != nil {
				return err
			}
			if _, err := f.in.Discard(int(binary.BigEndian.Uint32(size[:]))); err != nil {
				return err
			}
		}
	}
	return nil
}
