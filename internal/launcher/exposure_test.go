package launcher

import (
	"errors"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestLoopback(t *testing.T) {
	for address, closed := range map[string]bool{
		"127.0.0.1:0": true, "127.8.9.10:7000": true, "[::1]:7000": true, "localhost:80": true, "[::ffff:127.0.0.1]:1": true,
		"0.0.0.0:0": false, ":8000": false, "[::]:8000": false, "10.0.0.1:1": false, "alpha.example:1": false, "localhost.example:1": false,
		"127.0.0.1.example:1": false, "[fe80::1%eth0]:1": false, "2130706433:1": false, "127.1:1": false, "127.0.0.1": false, "": false, "localhost": false,
	} {
		err := Loopback("127.0.0.1:1", address)
		var open *ExposureError
		if (err == nil) != closed || err != nil && (!errors.As(err, &open) || open.Address != address) {
			t.Errorf("%q: %v", address, err)
		}
	}
	err := Loopback("10.0.0.1:7000")
	wantError(t, err, message.Forbidden, "refusing to listen on 10.0.0.1:7000", "dmalloc certs DIR", "--certs DIR", "--insecure")
	if err := Loopback("alpha.example:0"); strings.Contains(err.Error(), ":0") || !strings.Contains(err.Error(), "alpha.example (any port)") {
		t.Error(err)
	}
}
