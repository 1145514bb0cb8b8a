package integration_test

import (
	"cmp"
	"context"
	"errors"
	"go/token"
	"go/types"
	"io"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/client/documents"
	"dmalloc/client/mem"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/testing/exports"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Every exported function that takes a context must refuse a transaction or a snapshot, unless it is listed here.
var (
	readsBoth = strings.Fields(`client.Heap.ReadAt client.Heap.TableGet client.Heap.TableList client.Heap.TableSave client.Heap.TableSend
		client.Heap.TablePlace client.Heap.Document client.Heap.Documents client.Heap.Unsent client.Table.Get client.Table.GetVersion
		client.Heap.TableScan client.Heap.TableRows client.Heap.TableCount client.Table.Scan client.Table.ScanRange client.Table.Count
		client.Table.Keys client.Table.TTL client.Ref.Get client.Ref.Raw client.Heap.TableTidy
		client.Heap.ReadBatch client.Heap.TableGetBatch client.Heap.TableGetBatchUpTo client.Table.GetBatch
		client.ForCommands.ReadBatchTogether`)
	readsSnapshot = strings.Fields(`client.Heap.Lookup client.Heap.Table client.Heap.Named client.Heap.Names client.Heap.NamesFrom client.Heap.NamesOf
		client.Heap.Tables client.Heap.Namespaces
		client.Heap.ExportTable`)
	changesInTx = strings.Fields(`client.Heap.Write client.Heap.WriteAt client.Heap.CompareAndSwap client.Heap.FetchAdd client.Heap.Malloc
		client.Heap.MallocWith client.Heap.Free client.Heap.TablePut client.Heap.TableRemove client.Heap.TableLoad client.Heap.PutDocument
		client.Heap.TableRemovePrefix client.Table.RemovePrefix client.Heap.RequireLock
		client.Heap.TablePutTTL client.Heap.TableLoadTTL client.Table.PutTTL client.Table.PutIfTTL
		client.Heap.TableIncrement client.Heap.TableExpire client.Heap.TablePersist client.Table.Increment client.Table.Expire client.Table.Persist
		client.Heap.MallocBatch client.Heap.MallocHandles client.Heap.FreeBatch client.Heap.WriteBatch client.Heap.TablePutBatch client.Table.PutBatch
		client.Heap.EditDocument client.Heap.DropDocument client.Table.Put client.Table.PutIf client.Table.Remove client.Content.Put`)
	// These cannot return an error. They must send nothing.
	silent = strings.Fields(`client.WithPast client.WithRestoreFence client.WithHandles client.WithReceipts client.StillLeaving client.Heap.TookOver 
		client.ForCommands.Mapds`)
)

// scopeFixture is a heap with one of everything, and a value of each exported type whose methods take a context.
type scopeFixture struct {
	*testCluster
	h         *client.Conn
	block     message.Addr
	snapshot  string
	lock      *client.Lock
	sent      atomic.Int64 // messages, orders and HTTP requests
	functions map[string]reflect.Value
}

func newScopeFixture(t *testing.T) *scopeFixture {
	f := &scopeFixture{testCluster: startCluster(t, 2, 64<<20), functions: map[string]reflect.Value{}}
	ctx, h := f.ctx, f.dial()
	f.h, f.block = h, ok(h.MallocNamed(ctx, 4096, "t"))(t).Address
	f.makeTable(h, "t", "text", "int")
	f.makeTable(h, "c", "content", "int")
	ok(h.TablePut(ctx, "t", "t", []byte("1"), client.AnyVersion))(t)
	ok(h.MakeNamespace(ctx, "n", message.Pager{}))(t)
	ok(h.PutDocument(ctx, "n/d", &client.Document{}, client.AnyVersion))(t)
	ok(h.MakeNamespace(ctx, "p", message.Pager{Kind: message.PagerCustom}))(t)
	cached := ok(documents.OpenCached(h.Store, ok(h.Decided(ctx))(t), "p", "d"))(t)
	content := client.ContentOf[int](h.Heap, "c", 0)
	ref := ok(content.Put(ctx, new(int)))(t)
	f.snapshot = ok(h.Snap(ctx, ""))(t).ID
	// Another client holds the lock and the watch, so that their background requests are not counted.
	other := f.dial()
	f.lock = ok(other.Lock(ctx, "t", client.LockOptions{TTL: time.Hour}))(t)
	t.Cleanup(func() { _ = f.lock.Unlock(ctx) })
	watch := ok(other.OpenTableWatch(ctx, "t", client.WatchOptions{}))(t)
	t.Cleanup(watch.Close)

	web := serveHTTP(f.Cluster, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { f.sent.Add(1) }))
	control := client.NewControl("", client.Options{})
	control.SetPipe(func(context.Context, *message.Message) (*message.Message, error) {
		f.sent.Add(1)
		return nil, io.EOF
	})
	offline := ok(copy.Open(ctx, filepath.Join(t.TempDir(), "copy"), f.dial(), copy.Options{}))(t)
	t.Cleanup(func() { _ = offline.Close() })
	for name, v := range map[string]any{
		"client.Heap": h.Heap, "client.ForCommands": h.ForCommands, "client.Control": control, "client.Session": ok(h.Begin(ctx))(t),
		"client.Table": client.TableOf[string, int](h.Heap, "t"), "client.Content": content, "client.Ref": ref,
		"client.Lock": f.lock, "client.TableWatch": watch, "client.Pager": h.NewPager("p", client.PagerConfig{}), "documents.CachedDocument": cached,
		"copy.Copy": offline, "copy.Web": webUpstream(f.Cluster, "http://"+web), "mem.Region": &mem.Region{}, "mem.Ptr": mem.Ptr[int]{},
	} {
		for method, fn := range methodsOf(v) {
			f.functions[name+"."+method] = fn
		}
	}
	for name, fn := range map[string]any{
		"client.Dial": client.Dial, "client.DialWith": client.DialWith, "client.WithPast": client.WithPast, "client.WithRestoreFence": client.WithRestoreFence, "client.WithReceipts": client.WithReceipts,
		"client.WithHandles":  client.WithHandles,
		"client.StillLeaving": client.StillLeaving, "copy.Open": copy.Open, "mem.Open": mem.Open,
		"copy.OpenIn": func(ctx context.Context) error { // it cannot fail, so the copy does
			c := copy.OpenIn(ctx, nil, copy.Kept{}, h, copy.Options{})
			return c.Sync(f.ctx)
		},
	} {
		f.functions[name] = reflect.ValueOf(fn)
	}
	return f
}

func methodsOf(v any) map[string]reflect.Value {
	all, value := map[string]reflect.Value{}, reflect.ValueOf(v)
	for i := range value.NumMethod() {
		all[value.Type().Method(i).Name] = value.Method(i)
	}
	return all
}

// withContext lists the functions and methods that a program can call and whose first parameter is a context. A method of a
// feature package is listed under the name that the program knows: that of Heap, or of the alias.
func withContext(t *testing.T) (names []string) {
	public := exports.Load(t, "dmalloc/client", "dmalloc/client/copy", "dmalloc/client/mem")
	named := map[*types.TypeName]string{}
	var queue []*types.Named
	reach := func(typ types.Type, name string) {
		if p, isPointer := types.Unalias(typ).(*types.Pointer); isPointer {
			typ = p.Elem()
		}
		n, isNamed := types.Unalias(typ).(*types.Named)
		if !isNamed || named[n.Obj()] != "" || types.IsInterface(n) || n.Obj().Pkg() == nil || !strings.HasPrefix(n.Obj().Pkg().Path(), "dmalloc/client") {
			return
		}
		named[n.Obj()] = cmp.Or(name, n.Obj().Pkg().Name()+"."+n.Obj().Name())
		queue = append(queue, n)
	}
	visit := func(name string, f *types.Signature) {
		if f.Params().Len() > 0 && f.Params().At(0).Type().String() == "context.Context" {
			names = append(names, name)
		}
		for v := range f.Results().Variables() { // a program can use a result even if its type has no alias
			reach(v.Type(), "")
		}
	}
	functions := map[string]*types.Signature{}
	for _, p := range public {
		for _, name := range slices.DeleteFunc(p.Scope().Names(), func(name string) bool { return !token.IsExported(name) }) {
			switch x := p.Scope().Lookup(name).(type) {
			case *types.TypeName:
				reach(x.Type(), p.Name()+"."+name)
			case *types.Func, *types.Var:
				if f, isFunc := x.Type().(*types.Signature); isFunc {
					functions[p.Name()+"."+name] = f
				}
			}
		}
	}
	for name, f := range functions {
		visit(name, f)
	}
	for ; len(queue) > 0; queue = queue[1:] {
		n := queue[0]
		for m := range types.NewMethodSet(types.NewPointer(n)).Methods() {
			receiver := m.Obj().(*types.Func).Signature().Recv().Type()
			if p, isPointer := receiver.(*types.Pointer); isPointer {
				receiver = p.Elem()
			}
			// A method that is promoted from a listed type, such as ForCommands, is listed there. Conn adds nothing to Heap.
			from, _ := types.Unalias(receiver).(*types.Named)
			elsewhere := len(m.Index()) > 1 && (from != nil && named[from.Obj()] != "" || named[n.Obj()] == "client.Conn")
			if m.Obj().Exported() && !elsewhere {
				visit(named[n.Obj()]+"."+m.Obj().Name(), m.Type().(*types.Signature))
			}
		}
	}
	slices.Sort(names)
	return names
}

// call calls a function with valid arguments, and returns its error.
func (f *scopeFixture) call(ctx context.Context, name string) (err error) {
	defer func() { // so that the other functions are still tested
		if p := recover(); p != nil {
			f.t.Errorf("%s panics: %v", name, p)
		}
	}()
	fn := f.functions[name]
	change := client.Transaction{Do: []client.TxChange{{Kind: client.TxAdd, Address: f.block, Delta: 1}}}
	usual := []any{f.block, "t", []byte("12345678"), uint64(8), 1, time.Second, message.CompanyID(1), message.New(message.STATUS), message.BOOT,
		&client.Document{}, &client.DocumentEdit{}, new(int), []client.Seen{{Name: "n/d"}}, change, []message.NodeID{0}, []message.CompanyID{1},
		message.Table{Name: "u"}, ring.Change{Op: message.GONE}, &message.Directory{}, &message.Mapping{}, strings.NewReader("1"), io.Discard}
	special := f.arguments(name[strings.LastIndex(name, ".")+1:], name)
	args := []reflect.Value{reflect.ValueOf(ctx)}
	for i := 1; i < fn.Type().NumIn() && (!fn.Type().IsVariadic() || i < fn.Type().NumIn()-1); i++ {
		typ := fn.Type().In(i)
		fits := func(v any) bool { return reflect.TypeOf(v).AssignableTo(typ) }
		arg := reflect.Zero(typ)
		if at := slices.IndexFunc(special, fits); at >= 0 {
			arg, special = reflect.ValueOf(special[at]), slices.Delete(special, at, at+1)
		} else if at := slices.IndexFunc(usual, fits); at >= 0 {
			arg = reflect.ValueOf(usual[at])
		} else if typ.Kind() == reflect.Func {
			arg = reflect.MakeFunc(typ, func([]reflect.Value) (out []reflect.Value) {
				for result := range typ.Outs() {
					out = append(out, reflect.Zero(result))
				}
				return out
			})
		}
		args = append(args, arg)
	}
	if name == "client.Table.RemovePrefix" { // it refuses an empty prefix
		args = append(args, reflect.ValueOf("t"))
	}
	out := fn.Call(args)
	if len(out) == 0 {
		return nil
	}
	last := out[len(out)-1]
	if last.Type().CanSeq2() && last.Kind() == reflect.Func {
		for _, last = range last.Seq2() {
			break
		}
	}
	err, _ = last.Interface().(error)
	return err
}

// arguments are those that differ from the usual ones, each for the first parameter of its type.
func (f *scopeFixture) arguments(method, name string) []any {
	anyVersion := uint64(client.AnyVersion)
	keys, ranges := []string{"t"}, []client.Range{{Address: f.block, Data: make([]byte, 8)}}
	switch {
	case name == "copy.Open":
		return []any{filepath.Join(f.t.TempDir(), "copy")}
	case strings.HasPrefix(name, "client.Dial"):
		return []any{f.Address(0), f.Options()}
	}
	return map[string][]any{
		"Document": {"n/d"}, "PutDocument": {"n/d", anyVersion}, "EditDocument": {"n/d", anyVersion}, "DropDocument": {"n/d", anyVersion},
		"Documents": {"n"}, "Unsent": {"n"}, "Mirrored": {"n"}, "NoteMirror": {"n"}, "MirrorPlace": {"n/d"}, "ListWatchers": {"n/d"}, "WhoWatches": {"n/d"},
		"TablePut": {anyVersion}, "TableRemove": {anyVersion}, "TableLoad": {anyVersion}, "PutIf": {anyVersion},
		"TablePutTTL": {anyVersion}, "TableLoadTTL": {anyVersion}, "PutIfTTL": {anyVersion}, "RequireLock": {f.lock.Token()},
		"TableExpire": {anyVersion}, "TablePersist": {anyVersion},
		"MallocBatch": {[]uint64{8}}, "MallocHandles": {[]uint64{8}}, "FreeBatch": {[]message.Addr{f.block}}, "WriteBatch": {ranges}, "ReadBatch": {ranges},
		"ReadBatchTogether": {ranges},
		"TablePutBatch":     {[]client.Put{{Key: "t", Value: []byte("1")}}}, "PutBatch": {keys, []int{1}},
		"TableGetBatch": {keys}, "TableGetBatchUpTo": {keys, 100}, "GetBatch": {keys},
		"CompareAndSwap": {uint64(0)}, "Lease": {"read"}, "Past": {f.snapshot}, "Restore": {f.snapshot}, "CheckSnapshot": {f.snapshot},
	}[method]
}

// state is all that a call could have changed in the heap.
func (f *scopeFixture) state() string {
	t, ctx := f.t, f.ctx
	p := make([]byte, 8)
	check(t, f.h.ReadAt(ctx, p, f.block))
	all := []any{p, ok(f.h.Names(ctx))(t), slices.DeleteFunc(ok(f.h.Table(ctx, 0, 100))(t), func(a message.Allocation) bool { return a.State != message.Allocated })}
	for _, table := range ok(f.h.Tables(ctx))(t) {
		rows, _, err := f.h.TableList(ctx, table.Name, "", 100)
		check(t, err)
		all = append(all, table.Name, rows)
	}
	return string(message.JSON(all))
}

// SCOPE1, for every exported function and method. A new one fails this test until it refuses, or is listed as taking part.
func TestEveryMethodJoinsOrRefuses(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		f := newScopeFixture(t)
		names := withContext(t)
		for _, listed := range slices.Concat(readsBoth, readsSnapshot, changesInTx, silent) {
			if !slices.Contains(names, listed) {
				t.Errorf("%s is listed, but does not exist", listed)
			}
		}
		names = slices.DeleteFunc(names, func(name string) bool {
			if !f.functions[name].IsValid() {
				t.Errorf("%s takes a context; add it or its receiver to newScopeFixture", name)
			}
			return !f.functions[name].IsValid()
		})
		before, past := f.state(), ok(f.h.Past(f.ctx, f.snapshot))(t)
		var logged atomic.Int64
		f.h.SetTrace(func(e client.Event) {
			if e.Message != nil && e.Message.Op != message.OK && e.Message.Op != message.FETCH { // FETCH reads the snapshot
				f.sent.Add(1)
				if e.Message.Op.Logged() && e.Message.Op != message.RESERVE {
					logged.Add(1)
				}
			}
		})
		try := func(ctx context.Context, name, in string, joins bool) {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // a derived context counts, too
			defer cancel()
			f.sent.Store(0)
			logged.Store(0)
			err := f.call(ctx, name)
			refused := message.CodeOf(err) == message.InvalidArgument && strings.Contains(err.Error(), in)
			switch {
			case joins && (err != nil || logged.Load() > 0 || in == "snapshot" && f.sent.Load() > 0):
				t.Errorf("%s should take part in a %s, but sent %d messages (%d changes) and returned: %v", name, in, f.sent.Load(), logged.Load(), err)
			case !joins && (f.sent.Load() > 0 || !refused && !slices.Contains(silent, name)):
				t.Errorf("%s should refuse a %s, but sent %d messages and returned: %v", name, in, f.sent.Load(), err)
			}
		}
		abort := errors.New("abort")
		for _, name := range names {
			try(client.WithPast(f.ctx, past), name, "snapshot", slices.Contains(readsBoth, name) || slices.Contains(readsSnapshot, name))
			if err := f.h.Atomically(f.ctx, func(tx *client.Tx) error {
				try(tx, name, "transaction", slices.Contains(readsBoth, name) || slices.Contains(changesInTx, name))
				return abort
			}); !errors.Is(err, abort) {
				t.Errorf("the transaction around %s: %v", name, err)
			}
		}
		if after := f.state(); after != before {
			t.Errorf("the heap has changed from\n%s\nto\n%s", before, after)
		}
		t.Logf("%d functions and methods", len(names))
	})
}
