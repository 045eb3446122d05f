package brokertest

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
)

// partInterval is the shortest time between two pieces of a slow response.
const partInterval = 10 * time.Millisecond

// sendInParts sends half of an intercepted response, or all of it slowly. It records the response in kept, which is
// nil if recording is off.
func (a *activeRule) sendInParts(r *network.Request, kept *recordedRequest) {
	response, err := frameWithFileRecords(r)
	r.ClearResponse()
	time.Sleep(a.Rule.Delay)
	switch {
	case err != nil:
		r.HangUp(err)
		return
	case a.Rule.HalfResponse:
		sendPart(r, response[:len(response)/2])
		r.HangUp(fmt.Errorf("rule %d of the test", a.ID))
		return
	}
	began, parts := time.Now(), min(len(response), max(2, int(a.Rule.Slow/partInterval)))
	for i := range parts {
		time.Sleep(time.Until(began.Add(a.Rule.Slow / time.Duration(parts-1) * time.Duration(i))))
		if kept != nil && i == parts-1 {
			r.Encoded = response
			kept.recordResponse(r)
			r.Encoded = nil
		}
		if !sendPart(r, response[len(response)*i/parts:len(response)*(i+1)/parts]) {
			break
		}
	}
	r.ReplyNothing()
}

// sendPart sends bytes once the responses to earlier requests are sent. It reports false if the connection is closed.
func sendPart(r *network.Request, part []byte) bool {
	for {
		if sent, open := r.SendPart(part); sent || !open {
			return sent
		}
		time.Sleep(time.Millisecond)
	}
}

// frameWithFileRecords returns the frame of a response, with the records that would be sent from log files.
func frameWithFileRecords(r *network.Request) ([]byte, error) {
	var response []byte
	from := 0
	for i := range r.Attachments {
		a := &r.Attachments[i]
		response = append(append(response, r.Encoded[from:a.At]...), r.Scratch[a.From:a.To]...)
		from = a.At
		if a.Region.Size() == 0 {
			continue
		}
		records := make([]byte, a.Region.Size())
		if n, err := a.Region.ReadAt(records, 0); n < len(records) {
			return nil, fmt.Errorf("read the records of a response: %w", err)
		}
		response = append(response, records...)
	}
	return append(response, r.Encoded[from:]...), nil
}
