// Mistakes that the generated types must reject. This file is compiled but never run.
import { api, ok, type Schemas } from "./client.js";

const accept = <T>(value: T) => value;

// @ts-expect-error the route does not exist
await api.GET("/v1/nothing");
// @ts-expect-error size is required
await api.POST("/v1/malloc", { body: {} });
// @ts-expect-error size is a number
await api.POST("/v1/malloc", { body: { size: "100" } });
// @ts-expect-error a put needs a key
await api.POST("/v1/transactions", { body: { do: [{ put: { table: "t", value: 1 } }] } });
// @ts-expect-error a block's address is a string
accept<number | undefined>((await ok(api.GET("/v1/allocations"))).allocations[0]?.blocks[0]?.address);
// @ts-expect-error a fencing token is a string, because it has 64 bits
accept<number | undefined>((await ok(api.GET("/v1/locks"))).locks[0]?.token);
// @ts-expect-error a table's values are unknown, not any
accept<number>(await ok(api.GET("/v1/tables/{name}/{key}", { params: { path: { name: "t", key: "k" } } })));
// @ts-expect-error the code does not exist
accept<Schemas["Error"]>({ error: { code: "oops", message: "" } });
// @ts-expect-error entries are objects
accept<Schemas["DocumentInput"]>({ entries: ["milk"] });
// @ts-expect-error a stored entry has an id
accept<Schemas["Document"]["entries"]>([{ text: "milk" }]);
// @ts-expect-error an insertion needs a position
accept<Schemas["DocumentEdit"]>({ changes: [["+", { text: "milk" }]] });
// @ts-expect-error the type of change does not exist
accept<Schemas["DocumentChangesEvent"]["changes"]>([["?", "id"]]);
// @ts-expect-error a rev is a string
accept<Schemas["DocumentEvent"]>({ name: "todo/a", rev: 1 });
// @ts-expect-error ops is a number
accept<Schemas["ClusterViewPatch"]>({ nodes: { 0: { ops: "many" } } });
