//go:build long

package e2e

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"dmalloc/client"
)

// startPagerExample runs a program in client/pagers/examples until it is active, and returns the URL that it prints.
func startPagerExample(l *live, name string, args ...string) (*exec.Cmd, string) {
	t := l.t
	program := filepath.Join(t.TempDir(), name)
	if out, err := exec.Command("go", "build", "-o", program, "../../client/pagers/examples/"+name).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	cmd := exec.CommandContext(t.Context(), program, append(args, "-connect", l.do("nodes").Nodes[0].Address, "-listen", "127.0.0.1:0")...)
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	l.until("an active pager", func() bool { return l.servedBy() != "" })
	return cmd, regexp.MustCompile(`http://\S+`).FindString(line)
}

// servedBy returns what `ns ls` shows as the instance that serves the only namespace.
func (l *live) servedBy() string {
	l.must("ns ls")
	var listed struct {
		Namespaces []struct {
			ServedBy string `json:"served_by"`
		}
	}
	if err := json.Unmarshal(l.out.Bytes(), &listed); err != nil {
		l.t.Fatal(err)
	}
	return listed.Namespaces[0].ServedBy
}

func TestNewsFeedExample(t *testing.T) {
	t.Parallel()
	l := start(t, "-n", "3", "--timeout", "1m")
	pager, stories := startPagerExample(l, "newsfeed")
	walk := func(want int) {
		t.Helper()
		l.must("doc walk news/latest")
		if got := strings.Count(l.out.Text(), `"title"`); got != want {
			t.Fatalf("the feed has %d stories, want %d: %s", got, want, l.out.Text())
		}
	}
	refused := func(line, code string) {
		t.Helper()
		if a := l.do("%s", line); a.Error.Code != code {
			t.Fatalf("%s: %+v, want %s", line, a.Error, code)
		}
	}
	walk(12)
	refused("doc r news/99", "missing")
	refused(`doc add news/latest {"title":"fake"}`, "rejected")

	ctx := within(t, 2*time.Minute)
	heap, err := client.Dial(ctx, l.do("nodes").Nodes[1].Address)
	if err != nil {
		t.Fatal(err)
	}
	defer heap.Close()
	published := false
	if err := heap.WatchDocuments(ctx, []client.Seen{{Name: "news/latest", Sync: true}}, func(e client.DocumentEvent) error {
		if text, _ := e.MarshalJSON(); strings.Contains(string(text), "Rain") {
			return io.EOF
		}
		if published {
			return nil
		}
		published = true
		response, err := http.Post(stories, "text/plain", strings.NewReader("Rain"))
		if err != nil {
			return err
		}
		return response.Body.Close()
	}); err != io.EOF {
		t.Fatal(err)
	}
	walk(13)

	if err := pager.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	l.until("the pager's end", func() bool { return l.servedBy() == "" })
	walk(13)
	if a := l.do(`doc add news/latest {"title":"fake"}`); !regexp.MustCompile("the pager of namespace news .*is not running").MatchString(a.Error.Message) {
		t.Errorf("a write without a pager: %+v", a)
	}
}
