package certs_test

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"

	"dmalloc/certs"
)

// Make writes the certificates for a whole cluster. Each process then loads those of its role.
func Example() {
	dir, err := os.MkdirTemp("", "certs-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := certs.Make(dir, []string{"alpha", "10.0.0.2"}, 3); err != nil { // nodes 0 to 2 are on these hosts
		log.Fatal(err)
	}
	fmt.Println("nodes", certs.NodesIn(dir))

	c, err := certs.Load(dir, certs.Node(2))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("loaded those of", c.Role())
	// Output:
	// nodes [0 1 2]
	// loaded those of node 2
}

// An HTTP client presents its certificate, and verifies the node's.
func ExampleConfig_Client() {
	dir, err := os.MkdirTemp("", "certs-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := certs.Make(dir, nil, 1); err != nil {
		log.Fatal(err)
	}
	node, err := certs.Load(dir, certs.Node(0))
	if err != nil {
		log.Fatal(err)
	}
	me, err := certs.Load(dir, certs.Client)
	if err != nil {
		log.Fatal(err)
	}

	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		whose, _ := certs.RoleOf(r.TLS.PeerCertificates[0])
		fmt.Fprintf(w, "hello, %s", whose)
	}))
	server.TLS = node.Server()
	server.StartTLS()
	defer server.Close()

	web := http.Client{Transport: &http.Transport{TLSClientConfig: me.Client()}}
	answer, err := web.Get(server.URL)
	if err != nil {
		log.Fatal(err)
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	fmt.Printf("%s\n", text)
	// Output: hello, client
}
