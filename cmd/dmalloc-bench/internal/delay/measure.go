package delay

import (
	"cmp"
	"io"
	"net"
	"os"
	"slices"
	"time"
)

// Measure returns the median times of an echo through a proxy, and of a synced append to a file in dir.
func (in *Injector) Measure(dir string) (got Conditions, err error) {
	got.RoundTrip, err = in.echoTime()
	if err != nil {
		return got, err
	}

	f, err := os.CreateTemp(dir, "sync-")
	if err != nil {
		return got, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	got.Sync, err = medianTime(func() error {
		_, err := f.Write(make([]byte, 4096))
		return cmp.Or(err, in.Do(f.Sync))
	})
	return got, err
}

// echoTime returns the median time for one byte to reach an echo server through a proxy, and to return.
func (in *Injector) echoTime() (time.Duration, error) {
	address, err := in.listen(func(c net.Conn) { _, _ = io.Copy(c, c) })
	if err == nil {
		address, err = in.Proxy(address)
	}
	if err != nil {
		return 0, err
	}

	c, err := net.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return medianTime(func() error {
		_, err := c.Write([]byte{0})
		if err == nil {
			_, err = c.Read([]byte{0})
		}
		return err
	})
}

// medianTime calls f nine times, and returns the median of its durations.
func medianTime(f func() error) (time.Duration, error) {
	took := make([]time.Duration, 9)
	for i := range took {
		begin := time.Now()
		if err := f(); err != nil {
			return 0, err
		}
		took[i] = time.Since(begin)
	}
	slices.Sort(took)
	return took[len(took)/2], nil
}
