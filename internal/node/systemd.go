package node

import (
	"net"
	"os"
)

// notifySystemd sends systemd a change of the service's state, such as "READY=1"
// (sd_notify(3)). Without NOTIFY_SOCKET, outside systemd, it does nothing.
func notifySystemd(state string) error {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return nil
	}
	c, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	_, err = c.Write([]byte(state))
	return err
}
