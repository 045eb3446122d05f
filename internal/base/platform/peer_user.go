package platform

import "errors"

// The errors of [PeerUser].
var (
	ErrNoLocalPeer = errors.New("the system knows no socket of the client")
	ErrPeerClosed  = errors.New("the client has closed its socket already")
)
