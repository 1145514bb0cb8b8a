package tables

import (
	"context"
	"io"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Heap is what these routes need of the node's client.
type Heap interface {
	FindSnapshot(ctx context.Context, begin string) (message.Snapshot, error)
	Past(ctx context.Context, id string) (*client.Past, error) // its bytes can be read until ctx ends
	MakeTable(ctx context.Context, t message.Table) (message.Table, error)
	DropTable(ctx context.Context, name string) error
	Tables(ctx context.Context) ([]message.Table, error)

	// TableLoad stores a value that it reads in its file format. The key is empty in a content-addressed table.
	TableLoad(ctx context.Context, table, key string, from io.Reader, ifVersion uint64) (client.TableRow, error)
	TableLoadTTL(
		ctx context.Context, table, key string, from io.Reader, ifVersion uint64, ttl time.Duration,
	) (client.TableRow, error)
	// TableSend calls begin before it writes the value.
	TableSend(ctx context.Context, table, key string, begin func(client.TableRow), w io.Writer) (client.TableRow, error)
	TableRemove(ctx context.Context, table, key string, ifVersion uint64) error
	TableIncrement(ctx context.Context, table, key string, delta int64, ttl time.Duration) (client.TableCounter, error)
	TableExpire(ctx context.Context, table, key string, ifVersion uint64, ttl time.Duration) error
	TablePersist(ctx context.Context, table, key string, ifVersion uint64) error

	TableScan(ctx context.Context, table string, q client.TableQuery) (rows []client.TableRow, next string, err error)
	TableCount(ctx context.Context, table, prefix string) (uint64, error)
	TableRemovePrefix(ctx context.Context, table, prefix string) (removed uint64, err error)

	WatchKeys(ctx context.Context, table string, o client.WatchOptions) (TableWatch, error)
	ExportTable(ctx context.Context, name string, w io.Writer, o client.ExportOptions) (client.Exported, error)
	ImportTable(ctx context.Context, name string, r io.Reader, o client.ImportOptions) (client.Imported, error)
}

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: slices.Concat(tableRoutes(), updateRoutes(), transferRoutes()),
		PathParams: map[string]web.PathParam{
			"{key}": {
				Schema: jsonschema.Schema{"type": "string", "minLength": 1},
				About:  "a key as listed by GET /v1/tables/{name}, such as alice, or op,3 for a key with several columns",
			},
		},
		TypeNames: map[string]string{
			"message.Table":       "Table",
			"message.PlacedTable": "TableDetails",
			"tables.tableList":    "TableList",
			"tables.TableRow":     "TableRow",
			"tables.TableCounter": "TableCounter",
			"tables.tablePage":    "TableRowPage",
			"tables.removedKeys":  "RemovePrefixResult",
			"transfer.Imported":   "ImportResult",
			"tablefile.Reading":   "ImportReading",
			"message.Placement":   "Placement",
			"message.SlotShare":   "SlotShare",
			"message.SlotFlow":    "SlotMigrationSummary",
			"message.SlotMove":    "SlotMigration",
		},
		Properties: map[string]jsonschema.Schema{
			"TableRow.value":          jsonschema.Ref("JSONValue"),
			"CreateTableRequest.type": jsonschema.Ref("TableValueType"),
			"Table.types":             jsonschema.Array(jsonschema.Ref("TableValueType")),
			"TableDetails.types":      jsonschema.Array(jsonschema.Ref("TableValueType")),
		},
		Schemas: map[string]jsonschema.Schema{
			"TableValueType": {"description": `the type of a table's values, such as "int" or {"balance":"int","note":"text?"}`},
			"KeyRemovedEvent": jsonschema.Object(jsonschema.Schema{
				"key":     jsonschema.String,
				"version": jsonschema.Unsigned,
			}, "key", "version"),
			"EmptyEvent": jsonschema.Object(jsonschema.Schema{}),
		},
	}
}
