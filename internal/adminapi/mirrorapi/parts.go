package mirrorapi

import "fmt"

// Part is an item of a paged response: one piece of a [Report]. One of the fields after Mirror is set.
type Part struct {
	Mirror  string   `json:"mirror"`
	Head    *Report  `json:"head,omitempty"` // all that the other parts do not have
	Topic   *Topic   `json:"topic,omitempty"`
	Group   *Group   `json:"group,omitempty"`
	Skipped *Skipped `json:"skipped,omitempty"`
	Note    *Note    `json:"note,omitempty"`
	LeftOut string   `json:"leftOut,omitempty"`

	Difference *Difference `json:"difference,omitempty"`
}

// Skipped is an entry of Report.Skipped.
type Skipped struct {
	Topic  string `json:"topic"`
	Reason string `json:"reason"`
}

// Note is an entry of Report.Notes.
type Note struct {
	Index int    `json:"index"`
	Text  string `json:"text"`
}

// Key orders the parts by mirror, and puts the head of each mirror first.
func (p Part) Key() string {
	head := p.Mirror + "\x00"
	switch {
	case p.Topic != nil:
		return head + "t" + p.Topic.Name
	case p.Group != nil:
		return head + "g" + p.Group.Name
	case p.Skipped != nil:
		return head + "s" + p.Skipped.Topic
	case p.LeftOut != "":
		return head + "l" + p.LeftOut
	case p.Difference != nil:
		return head + "d" + p.Difference.key()
	case p.Note != nil:
		return fmt.Sprintf("%sn%010d", head, p.Note.Index)
	}
	return head
}

// Split returns the parts of reports.
func Split(reports ...Report) (parts []Part) {
	for _, r := range reports {
		for i := range r.TopicStates {
			parts = append(parts, Part{Mirror: r.Name, Topic: &r.TopicStates[i]})
		}
		for i := range r.GroupStates {
			parts = append(parts, Part{Mirror: r.Name, Group: &r.GroupStates[i]})
		}
		for topic, reason := range r.Skipped {
			parts = append(parts, Part{Mirror: r.Name, Skipped: &Skipped{topic, reason}})
		}
		for i, text := range r.Notes {
			parts = append(parts, Part{Mirror: r.Name, Note: &Note{i, text}})
		}
		for _, topic := range r.LeftOut {
			parts = append(parts, Part{Mirror: r.Name, LeftOut: topic})
		}
		for i := range r.Differences {
			parts = append(parts, Part{Mirror: r.Name, Difference: &r.Differences[i]})
		}
		r.TopicStates, r.GroupStates, r.Differences = nil, nil, nil
		r.Skipped, r.Notes, r.LeftOut = nil, nil, nil
		parts = append(parts, Part{Mirror: r.Name, Head: &r})
	}
	return parts
}

// Join reverses [Split] for parts in the order of their keys.
func Join(parts []Part) (reports []Report) {
	for _, p := range parts {
		if p.Head != nil {
			r := *p.Head
			r.Skipped = map[string]string{}
			reports = append(reports, r)
			continue
		}
		if len(reports) == 0 {
			continue
		}
		r := &reports[len(reports)-1]
		switch {
		case p.Topic != nil:
			r.TopicStates = append(r.TopicStates, *p.Topic)
		case p.Group != nil:
			r.GroupStates = append(r.GroupStates, *p.Group)
		case p.Skipped != nil:
			r.Skipped[p.Skipped.Topic] = p.Skipped.Reason
		case p.LeftOut != "":
			r.LeftOut = append(r.LeftOut, p.LeftOut)
		case p.Difference != nil:
			r.Differences = append(r.Differences, *p.Difference)
		case p.Note != nil:
			r.Notes = append(r.Notes, p.Note.Text)
		}
	}
	return reports
}
