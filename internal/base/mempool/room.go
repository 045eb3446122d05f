package mempool

// SetWithRoom is like [Account.Set], and also keeps up to roomBytes from the other pools, as far as that is free or kept already.
// Without such room, a principal could fill another pool with what its share of this one leaves for others.
func (a *Account) SetWithRoom(bytes, roomBytes int64) {
	a.Set(max(bytes, min(bytes+roomBytes, max(a.Limit(), a.Held()))))
}
