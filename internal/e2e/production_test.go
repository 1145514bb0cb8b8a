//go:build long

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/manual"
)

// pageSection is a heading of a page below its title, and the blocks up to the next heading.
type pageSection struct {
	heading string
	blocks  []manual.Block
}

func sectionsOf(t *testing.T, page string) (all []pageSection) {
	for _, text := range regexp.MustCompile(`\n##+ `).Split(string(read(t, "../../"+page)), -1)[1:] {
		heading, _, _ := strings.Cut(text, "\n")
		all = append(all, pageSection{heading, manual.Parse(page, text)})
	}
	return all
}

func sectionOf(t *testing.T, page, heading string) pageSection {
	all := sectionsOf(t, page)
	i := slices.IndexFunc(all, func(s pageSection) bool { return s.heading == heading })
	if i < 0 {
		t.Fatalf("%s has no section %q", page, heading)
	}
	return all[i]
}

// The commands of docs/production.md work, in order, with those of docs/upgrading.md before the sections on recovery, and the
// production procedures of docs/restoring.md at the end. The upgrade reinstalls the same version. Before a section on recovery,
// the test causes the failure that it describes. Every section is interrupted and begun again, or repeated. After it, the
// cluster must be healthy and have its data.
func TestProduction(t *testing.T) {
	inSite(t, func(s *site) {
		o := newOperator(s)
		alpha, beta, gamma := o.addHost("alpha"), o.addHost("beta"), o.addHost("gamma")
		var delta *server
		crash := func(v *server) { s.output(v.command("systemctl", "kill", "--signal=KILL", "dmalloc")) }
		loseDisk := func(v *server) {
			crash(v)
			s.check(os.RemoveAll(v.path("/var/lib/dmalloc")))
		}
		loseMajority := func() {
			for _, v := range []*server{beta, delta} {
				loseDisk(v)
				s.output(v.command("systemctl", "start", "dmalloc"))
			}
		}
		before := map[string]func(){
			"Give applications access": func() { o.run("dmalloc shell --certs certs --timeout 1m -e -c '" + storeSample + "'") },
			"Replace the CA":           func() { o.run("cp -Rp certs first") },
			"Restart the nodes": func() {
				o.run(sectionOf(t, "docs/production.md", "Replace the CA").blocks[2].Text())                                   // its last step, once too often
				o.run(`cat certs/ca.crt >>first/ca.crt; status=0; dmalloc status --certs first || status=$?; [ $status = 3 ]`) // the old CA's client is refused
				o.run(`cmp certs/ca.crt certs/read-only/ca.crt; dmalloc status --certs certs/read-only --wait 90s`)
			},
			"Go back": func() { o.run("cp dmalloc.deb old.deb") },
			"Replace a lost disk": func() {
				loseDisk(beta)
				o.expectNoRestart(sectionOf(t, "docs/production.md", "Restart the nodes"),
					sectionOf(t, "docs/upgrading.md", "Replace the binary"), sectionOf(t, "docs/upgrading.md", "Go back"))
			},
			"Replace a host": func() {
				if n := strings.Count(beta.log(), "new incarnation"); n == 0 {
					t.Error("beta did not rejoin as a new incarnation")
				}
				crash(gamma)
				gamma.connect(false)
				delta = o.addHost("delta")
			},
			"Change addresses": func() {
				for name, v := range map[string]*server{"db1": alpha, "db2": delta, "db3": beta} {
					s.resolve(v.name, "")
					v.name = name
					v.renumber()
					o.publish(v)
				}
			},
			"Salvaging in production": loseMajority,
			"Restoring in production": loseMajority,
		}
		sections := append(sectionsOf(t, "docs/production.md"),
			sectionOf(t, "docs/restoring.md", "Restoring in production"), sectionOf(t, "docs/restoring.md", "Salvaging in production"))
		recovery := slices.IndexFunc(sections, func(s pageSection) bool { return s.heading == "Replace a lost disk" })
		for _, section := range slices.Insert(sections, recovery, sectionsOf(t, "docs/upgrading.md")...) {
			if len(section.blocks) == 0 {
				continue
			}
			begin := time.Now()
			if prepare := before[section.heading]; prepare != nil {
				prepare()
				delete(before, section.heading)
			}
			o.follow(section)
			o.run("dmalloc status --certs certs --wait 90s")
			if section.heading != "Create the cluster" {
				expectSample(t, o.run("dmalloc shell --certs certs --timeout 1m -e -c '"+readSample+"'"))
			}
			t.Logf("%4.1f s: %s", time.Since(begin).Seconds(), section.heading)
		}
		for heading := range before {
			t.Errorf("the page has no section %q", heading)
		}
	})
}

// interruptions has patterns for the arguments of ssh or scp. A section is killed once before each of these commands.
var interruptions = map[string][]string{
	"Create the cluster":      {"root@beta chown *"},
	"Renew the certificates":  {"root@beta chown *"},
	"Replace the CA":          {"new/node-* root@beta:*", "root@beta mkdir *"},
	"Restart the nodes":       {"root@beta systemctl restart *"},
	"Replace the binary":      {"root@alpha systemctl restart *"},
	"Go back":                 {"root@alpha systemctl restart *"},
	"Replace a host":          {"root@delta systemctl enable *"},
	"Change addresses":        {"root@db2 systemctl restart *"},
	"Restoring in production": {"root@db2 *mv *", "root@db3 systemctl start *"},
	"Salvaging in production": {"* snap salvage *", "root@db3 systemctl start *"},
}

// refusedWhenDone matches the commands that fail, as the page says, if an earlier attempt has done their work.
var refusedWhenDone = regexp.MustCompile(`(?m)^dmalloc (certs \w+ --nodes|shell .*node remove) .*$`)

// follow runs a section to its end, after its interruptions. It repeats a section that has none. With DMALLOC_REPEAT=1, which
// doubles the test's time, it repeats every section.
func (o *operator) follow(section pageSection) {
	o.t.Helper()
	var script string
	for _, b := range section.blocks {
		script += b.Text() + "\n"
	}
	again := refusedWhenDone.ReplaceAllString(script, "$0 || true")
	for _, pattern := range interruptions[section.heading] {
		if killed, out := o.interrupt(script, pattern); !killed {
			o.t.Fatalf("%s: the script ended before %q:\n%s", section.heading, pattern, out)
		}
		if !strings.Contains(script, "node remove") { // which follows the interruption, and so must succeed
			script = again
		}
	}
	o.run(script)
	if interruptions[section.heading] == nil || os.Getenv("DMALLOC_REPEAT") != "" {
		o.run(again)
	}
}

// interrupt runs a script until the arguments of ssh or scp match a pattern, and reports whether they did.
func (o *operator) interrupt(script, pattern string) (killed bool, out []byte) {
	cmd := o.command("export SCRIPT=$$ INTERRUPT='" + pattern + "'\n" + script + "\nexit")
	out, _ = cmd.CombinedOutput() // its status says more
	return !cmd.ProcessState.Exited(), out
}

// expectNoRestart checks that rolling restarts stop no second node if they are begun again while one is down.
func (o *operator) expectNoRestart(sections ...pageSection) {
	for _, s := range sections {
		if reached, _ := o.interrupt(strings.ReplaceAll(s.blocks[0].Text(), "--wait 10m", ""), "* systemctl restart *"); reached {
			o.t.Errorf("%s restarts a node while another is down", s.heading)
		}
	}
}

// operator is a workstation from which the stand-ins for ssh and scp reach the site's servers.
type operator struct {
	*site
	home, servers, standIns string
}

func newOperator(s *site) *operator {
	if _, err := exec.LookPath("curl"); err != nil {
		s.t.Skip("curl is not installed")
	}
	standIns, err := filepath.Abs("testdata/standins")
	s.check(err)
	o := &operator{site: s, home: filepath.Join(s.dir, "home"), servers: filepath.Join(s.dir, "servers"), standIns: standIns}
	s.sh(`mkdir "$1" "$2"; touch "$1/exports"; tar -C ../../internal/packaging -cf "$1/dmalloc.deb" .`, o.home, o.servers)
	return o
}

func (o *operator) addHost(name string) *server {
	v := o.newServer(name)
	v.install("/usr/local/bin/dmalloc")
	o.sh(`cp "$1/apt-get" "$1/systemctl" "$2/usr/local/bin"; ln -s "$2/run/journal" "$2.log"`, o.standIns, v.root)
	o.publish(v)
	return v
}

// publish makes a server reachable under its current name and address.
func (o *operator) publish(v *server) {
	o.resolve(v.name, v.ip)
	o.check(os.Symlink(v.root, filepath.Join(o.servers, v.name)))
	script := fmt.Sprintf("#!/bin/sh\nexec '%s' \"$@\"\n", strings.Join(v.command().Args, "' '"))
	o.check(os.WriteFile(filepath.Join(o.servers, v.name+".enter"), []byte(script), 0o755))
}

// run runs a script on the workstation. Every command must succeed, and exported variables persist.
func (o *operator) run(script string) string {
	o.t.Helper()
	return o.output(o.command(script))
}

func (o *operator) command(script string) *exec.Cmd {
	// A loop that gives up would hide the failure, and -e ignores one before &&.
	script = strings.ReplaceAll(script, "|| break", "|| exit")
	cmd := exec.Command("timeout", "3m", "sh", "-euc", "umask 022; . ./exports\n"+script+"\n[ $? = 0 ]; export -p >exports")
	cmd.Dir = o.home
	cmd.Env = []string{"PATH=" + o.standIns + ":" + filepath.Dir(binary) + ":" + os.Getenv("PATH"), "HOME=" + o.home, "SERVERS=" + o.servers}
	return cmd
}
