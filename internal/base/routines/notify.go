package routines

// Notify leaves a request in a channel with a buffer of one, unless one is already waiting. It never blocks.
func Notify(requests chan<- struct{}) {
	select {
	case requests <- struct{}{}:
	default:
	}
}
