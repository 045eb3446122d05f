package locks

// givenUpState returns the state of a record that was rejected, or delivered too often.
func (l Limits) givenUpState() DeliveryState {
	if l.HasDeadLetters {
		return Archiving
	}
	return Archived
}

// PendingDeadLetters returns the records that wait for their dead letters, in the order of their offsets. The stored state does not
// say why a record was given up. After a reload, one that was rejected in its last delivery counts as delivered too often.
func (p *Partition) PendingDeadLetters(l Limits) (pending []DeadLetters) {
	for i := range p.spans {
		if s := &p.spans[i]; s.state == Archiving {
			pending = append(pending, DeadLetters{First: s.first, Last: s.last, Deliveries: s.deliveries, Rejected: s.isRejected || s.deliveries < l.Deliveries})
		}
	}
	return pending
}

// Archive finishes those records of pending, a result of PendingDeadLetters, whose offsets are at most last. It returns what is to
// be stored, or nil.
func (p *Partition) Archive(pending []DeadLetters, last int64) *Write {
	var ranges []Range
	for _, d := range pending {
		if d.First <= last {
			ranges = append(ranges, Range{First: d.First, Last: min(d.Last, last)})
		}
	}
	var changed []Batch
	p.replaceRanges(ranges, func(_ int, s offsetSpan) spanChange {
		if s.state == Archiving {
			s.state = Archived
			changed = appendBatch(changed, s, 0)
		}
		return spanChange{s, 0}
	})
	if changed == nil {
		return nil
	}
	p.trimBounds()
	return p.newWrite(changed)
}
