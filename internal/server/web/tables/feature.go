package tables

import (
	"slices"

	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
)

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
