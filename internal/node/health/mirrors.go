package health

// checkMirrors reports the mirrors that have stopped, or cannot copy.
func (w *Watch) checkMirrors() (found []finding) {
	if w.Mirrors == nil {
		return nil
	}
	for _, i := range w.Mirrors() {
		found = append(found, finding{key: i.Key, cause: i.Cause, do: i.Do, broker: i.Broker, names: i.Names, over: "An incident of a mirror is over: " + i.Key})
	}
	return found
}
