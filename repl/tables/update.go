package tables

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/format"
)

// ttlOption returns the value of --ttl, or 0 without it. parse differs between commands, because only `kv put` accepts "keep".
func ttlOption(c *repl.Call, parse func(string) (time.Duration, error)) (time.Duration, error) {
	if w, ok := c.Option("--ttl"); ok {
		return parse(w.Text)
	}
	return 0, nil
}

// incrementKey is `kv incr`.
func incrementKey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	key := c.Args[2].Text
	delta := int64(1)
	if len(c.Args) > 3 {
		text := c.Args[3].Text
		n, err := message.ParseWord(text) // a 64-bit word; a negative number is returned in two's complement
		delta = int64(n)
		overflowed := delta < 0 && !strings.HasPrefix(text, "-")
		if err != nil || overflowed {
			return repl.Result{}, c.Usage("invalid number %s: expected a signed 64-bit integer, such as 5 or -1", message.Quote(text))
		}
	}
	ttl, err := ttlOption(c, message.ParseTTL)
	if err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	x, err := heap(s).TableIncrement(ctx, name, key, delta, ttl)
	if errors.Is(err, client.ErrNoTable) && message.IsName(name) { // suggest creating it only if the name is valid
		const hasKey, isFile = true, false
		err = noTableError(name, hasKey, isFile)
	}
	if err != nil {
		return repl.Result{}, err
	}

	sum := strconv.FormatInt(x.Value, 10)
	r := repl.Result{
		Text:    sum + "\n",
		Note:    expiresIn("", client.TableRow{LeftMS: x.LeftMS}), // "expires in 5m", or "" without a TTL
		Fields:  []repl.Field{{"table", name}, {"key", key}, {"version", x.Version}, {"value", x.Value}},
		Columns: []string{"key", "value", "version"},
		Rows:    [][]string{{key, sum, format.Plain(x.Version)}},
	}
	if x.LeftMS != 0 {
		r.Fields = append(r.Fields, repl.Field{"ms_left", x.LeftMS})
	}
	return r, nil
}

// expireKey is `kv expire` and `kv persist`.
func expireKey(s *repl.Shell, c *repl.Call) (repl.Result, error) {
	name := c.Args[1].Text
	key := c.Args[2].Text
	ifVersion, err := version(c) // the condition of --if
	if err != nil {
		return repl.Result{}, err
	}

	ctx, cancel := c.RequestContext()
	defer cancel()
	r := repl.Result{Fields: []repl.Field{{"table", name}, {"key", key}}}
	state := "does not expire"
	if len(c.Args) == 3 { // `kv persist` has no TTL
		err = heap(s).TablePersist(ctx, name, key, ifVersion)
	} else {
		var ttl time.Duration
		if ttl, err = message.ParseTTL(c.Args[3].Text); err != nil {
			return repl.Result{}, err
		}
		row := client.TableRow{LeftMS: uint64(ttl.Milliseconds())} // only for formatting with expiresIn
		r.Fields = append(r.Fields, repl.Field{"ms_left", row.LeftMS})
		state = expiresIn("", row)
		err = heap(s).TableExpire(ctx, name, key, ifVersion, ttl)
	}
	if err != nil {
		return repl.Result{}, inKey(err, name, key)
	}
	r.Text = fmt.Sprintf("%s/%s %s\n", name, format.Escape(key, false), state)
	return r, nil
}
