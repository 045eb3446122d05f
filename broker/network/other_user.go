package network

import (
	"bufio"
	"encoding/binary"
	"io"

	"github.com/barnabas-broker/barnabas/protocol"
)

// rejectOtherUser is the localuser.Respond of a Kafka listener. Clients begin with ApiVersions, whose response has no field for a message.
// They log its code, which no other listener sends there, and our commands explain it.
func rejectOtherUser(in *bufio.Reader, out io.Writer) {
	var head struct {
		Size          int32
		Key, Version  int16
		CorrelationID int32
	}
	if binary.Read(in, binary.BigEndian, &head) != nil || head.Key != protocol.KeyAPIVersions {
		return
	}
	resp := protocol.APIVersionsResponse{ErrorCode: protocol.ErrClusterAuthorizationFailed, FinalizedFeaturesEpoch: -1}
	_, _ = out.Write(resp.AppendFrame(nil, head.Version, head.CorrelationID)) // the client may have gone
}
