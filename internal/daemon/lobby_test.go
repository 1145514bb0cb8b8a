package daemon

import (
	"net"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/cluster/founding"
	"dmalloc/internal/transport"
)

func TestLobbyTellsClientsWhyItWaits(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var l lobby
	l.step.Store(&founding.Step{Why: "it is looking for its peers"})
	server, err := transport.New(transport.Config{Listener: listener, Handle: l.handle})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	address := listener.Addr().String()
	_, err = client.Dial(t.Context(), address)
	if want := "cannot connect to a node at " + address + ": the node has no cluster yet: it is looking for its peers"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
