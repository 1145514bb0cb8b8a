package ctlsock

// Lock always fails.
func Lock(int, uint64, int16) error { return ErrPlatform }

// Locked reports false.
func Locked(int, uint64) bool { return false }

func newSocket() (int, error) { return -1, ErrPlatform }

func socketPair() ([2]int, error) { return [2]int{}, ErrPlatform }

func accept(int) (int, error) { return -1, ErrPlatform }
