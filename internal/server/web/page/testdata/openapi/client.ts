// The generated client, with middleware that validates each JSON request, response and event against the description.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Ajv2020 } from "ajv/dist/2020.js";
import createClient from "openapi-fetch";
import type { components, paths } from "./dmalloc.js";

export type Schemas = components["schemas"];

type Reference = { $ref: string };
type Body = { content?: Record<string, { schema?: Reference; "x-events"?: Record<string, Reference> }> };
type Description = {
  servers: [{ url: string }];
  paths: Record<string, Record<string, { requestBody?: Body; responses: Record<string, Body> }>>;
  components: { schemas: Record<string, object> };
};

const description = JSON.parse(readFileSync("openapi.json", "utf8")) as Description;

// Responses may gain properties in later versions, but this version must describe all that it sends.
const ajv = new Ajv2020({ strict: true, allowUnionTypes: true, keywords: ["components"] });
for (const schema of Object.values(description.components.schemas)) {
  assert.ok(ajv.validateSchema(schema) === true, ajv.errorsText());
  if ("properties" in schema && !("additionalProperties" in schema)) Object.assign(schema, { additionalProperties: false });
}
ajv.addSchema({ components: description.components }, "api");

function validate(schema: Reference | undefined, json: string): void {
  assert.ok(schema, `no schema for ${json}`);
  assert.ok(ajv.validate("api" + schema.$ref, JSON.parse(json)), `${schema.$ref}: ${ajv.errorsText()} in ${json}`);
}

const operation = (path: string, method: string) => description.paths[path]?.[method.toLowerCase()];
const eventSchemas = new WeakMap<Response, Record<string, Reference> | undefined>();

export const api = createClient<paths, "application/json">({ baseUrl: description.servers[0].url });
api.use({
  async onRequest({ request, schemaPath }) {
    const body = request.body && (await request.text());
    if (body !== null && request.headers.get("Content-Type") === "application/json") {
      validate(operation(schemaPath, request.method)?.requestBody?.content?.["application/json"]?.schema, body);
    }
    const url = new URL(request.url);
    url.searchParams.set("timeout", "30s"); // the default may be too short on a busy machine
    return new Request(url, { method: request.method, headers: request.headers, body });
  },
  async onResponse({ request, response, schemaPath }) {
    const described = operation(schemaPath, request.method)?.responses[response.status];
    assert.ok(described, `${request.method} ${schemaPath} does not describe status ${response.status}`);
    eventSchemas.set(response, described.content?.["text/event-stream"]?.["x-events"]);
    if (response.headers.get("Content-Type") !== "application/json") return undefined;
    const json = await response.text();
    validate(described.content?.["application/json"]?.schema, json);
    return new Response(json, response);
  },
});

/** Returns the body of a response that must be successful. */
export async function ok<R extends { data?: unknown; error?: unknown; response: Response }>(pending: Promise<R>): Promise<NonNullable<R["data"]>> {
  const { data, error, response } = await pending;
  assert.ok(response.ok, JSON.stringify(error));
  return data as NonNullable<R["data"]>;
}

/** Reads server-sent events. */
export function events({ response }: { response: Response }) {
  assert.ok(response.ok && response.body);
  const reader = response.body.getReader();
  const decoder = new TextDecoder();
  let buffer = "";
  return {
    close: () => reader.cancel(),

    /** Validates events up to the next one of the given type, whose schema must have the given name, and returns its data. */
    async next<Name extends keyof Schemas>(type: string, name: Name): Promise<Schemas[Name]> {
      const schemas = eventSchemas.get(response);
      assert.equal(schemas?.[type]?.$ref, `#/components/schemas/${name}`);
      for (;;) {
        const match = /^event: (.*)\n(?:id: .*\n)?data: (.*)\n\n/m.exec(buffer);
        if (!match) {
          const { done, value } = await reader.read();
          assert.ok(!done, `the stream ended without a ${type} event`);
          buffer += decoder.decode(value, { stream: true });
          continue;
        }
        const [text, event = "", data = ""] = match;
        buffer = buffer.slice(match.index + text.length);
        validate(schemas?.[event], data);
        if (event === type) return JSON.parse(data) as Schemas[Name];
      }
    },
  };
}
