package brokertest

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
)

// partInterval is the shortest time between two pieces of a slow answer.
const partInterval = 10 * time.Millisecond

// sendInParts sends half of an intercepted answer, or all of it slowly. The parameter kept is the request's entry in the
// recording, or nil if recording is off.
func (a *activeRule) sendInParts(r *network.Request, kept *recordedRequest) {
	answer, err := frameWithFileRecords(r)
	r.DropAnswer()
	time.Sleep(a.Rule.Delay)
	switch {
	case err != nil:
		r.HangUp(err)
		return
	case a.Rule.HalfAnswer:
		sendPart(r, answer[:len(answer)/2])
		r.HangUp(fmt.Errorf("rule %d of the test", a.ID))
		return
	}
	began, parts := time.Now(), min(len(answer), max(2, int(a.Rule.Slow/partInterval)))
	for i := range parts {
		time.Sleep(time.Until(began.Add(a.Rule.Slow / time.Duration(parts-1) * time.Duration(i))))
		if kept != nil && i == parts-1 {
			r.Encoded = answer
			kept.noteAnswer(r)
			r.Encoded = nil
		}
		if !sendPart(r, answer[len(answer)*i/parts:len(answer)*(i+1)/parts]) {
			break
		}
	}
	r.ReplyNothing()
}

// sendPart sends bytes once the answers to earlier requests are sent. It reports false if the connection is closed.
func sendPart(r *network.Request, part []byte) bool {
	for {
		if sent, open := r.SendPart(part); sent || !open {
			return sent
		}
		time.Sleep(time.Millisecond)
	}
}

// frameWithFileRecords returns the frame of an answer, with the records that would be sent from log files.
func frameWithFileRecords(r *network.Request) ([]byte, error) {
	var answer []byte
	from := 0
	for i := range r.Attachments {
		a := &r.Attachments[i]
		answer = append(append(answer, r.Encoded[from:a.At]...), r.Scratch[a.From:a.To]...)
		from = a.At
		if a.Region.Size() == 0 {
			continue
		}
		records := make([]byte, a.Region.Size())
		if n, err := a.Region.ReadAt(records, 0); n < len(records) {
			return nil, fmt.Errorf("read the records of an answer: %w", err)
		}
		answer = append(answer, records...)
	}
	return append(answer, r.Encoded[from:]...), nil
}
