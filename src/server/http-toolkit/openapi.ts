// Generates the OpenAPI document from the route schemas, and serves it.
import swagger, { type SwaggerTransform } from '@fastify/swagger';
import { jsonSchemaTransform, jsonSchemaTransformObject } from 'fastify-type-provider-zod';
import { z } from 'zod';
import { sendJson, type App } from './create-server.ts';
import { errorResponse } from './schemas.ts';
import { fieldsOf, itemsOf } from '../../core/base/json.ts';

/** The groups of routes, in the order of the document. */
const TAGS = [
  { name: 'audit trail', description: 'All that most applications need: record, search and show events' },
  { name: 'add', description: 'Append any payload, ingest logs, erase, and set rules and retention' },
  { name: 'read', description: 'Read the log by version, and its signed snapshots' },
  { name: 'keys', description: 'Manage API keys' },
  { name: 'prove', description: 'Proofs, which the SDKs and the command line verify' },
  { name: 'node', description: 'Health and status' },
  { name: 'tlog-tiles', description: 'The log as files, for auditors and transparency tools' },
];

/** Call before adding routes. */
export async function documentApi(app: App, software: string): Promise<void> {
  await app.register(swagger, {
    openapi: {
      openapi: '3.1.0',
      info: {
        title: 'qed',
        version: software.replace(/^\S+ /, ''),
        description:
          'A verifiable append-only event log: signed snapshots, proofs of membership, absence and consistency.',
      },
      tags: TAGS,
      components: {
        securitySchemes: {
          apiKey: { type: 'apiKey', in: 'header', name: 'Api-Key' },
          bearer: { type: 'http', scheme: 'bearer' },
        },
      },
    },
    transform: describeRoute,
    transformObject: jsonSchemaTransformObject,
  });
  // Cached, because generation takes tens of milliseconds and the route is unauthenticated.
  let json: string | undefined;
  app.get('/openapi.json', { config: { scope: 'anyone' }, schema: { hide: true } }, (_request, reply) =>
    sendJson(reply, (json ??= JSON.stringify(apiDocument(app), forGenerators))),
  );
}

const openApi = z.looseObject({
  paths: z.record(z.string(), z.record(z.string(), z.looseObject({ tags: z.array(z.string()) }))),
  components: z.looseObject({ schemas: z.record(z.string(), z.unknown()) }),
});

/**
 * Removes schemas that no route uses. The type provider describes each named schema twice, for
 * input and for output.
 */
function apiDocument(app: App): z.output<typeof openApi> {
  const document = openApi.parse(app.swagger());
  const { schemas } = document.components;
  const used = new Set<string>();
  function use(part: unknown): void {
    for (const [, name] of JSON.stringify(part).matchAll(/"#\/components\/schemas\/(\w+)"/g)) {
      if (name === undefined || used.has(name)) continue;
      used.add(name);
      use(schemas[name]);
    }
  }
  use(document.paths);
  const usedSchemas = Object.fromEntries(Object.entries(schemas).filter(([name]) => used.has(name)));
  // Relative, because a reverse proxy may add a path prefix. The generator rejects such a URL.
  const servers = [{ url: '.' }];
  const paths = orderedPaths(document.paths);
  return { ...document, servers, paths, components: { ...document.components, schemas: usedSchemas } };
}

type Paths = z.output<typeof openApi>['paths'];

/** Sorts by tag, and names the wildcards. */
function orderedPaths(paths: Paths): Paths {
  const rank = (methods: Paths[string]): number =>
    TAGS.findIndex(({ name }) => Object.values(methods).some(({ tags }) => tags.includes(name)));
  const sorted = Object.entries(paths).sort(([, a], [, b]) => rank(a) - rank(b));
  return Object.fromEntries(sorted.map(([path, methods]) => [path.replace('{*}', '{path}'), methods]));
}

/** A JSON replacer for what client generators reject: a parameter named `*`, and tuples. */
function forGenerators(_key: string, value: unknown): unknown {
  const { prefixItems, ...fields } = fieldsOf(value);
  if (fields['in'] === 'path' && fields['name'] === '*')
    return { ...fields, name: 'path', description: 'its slashes must not be percent-encoded' };
  if (prefixItems === undefined) return value;
  // Every tuple of this API is a range, whose items have one type.
  const items = itemsOf(prefixItems);
  return { ...fields, items: items[0], minItems: items.length, maxItems: items.length };
}

/**
 * The type provider supports only one content type for a body. So a body with several is described
 * one type at a time.
 */
const describeRoute: SwaggerTransform = (route) => {
  const { schema: given = {}, scope } = route.route.config ?? {};
  const { body, ...others } = given;
  const isRead = ['read', 'membership', 'verify', 'offsets'].includes(scope ?? '');
  // An empty requirement makes the key optional: whether reads need one depends on the node.
  const security = [{ apiKey: [] }, { bearer: [] }, ...(isRead ? [{}] : [])];
  const response = { ...fieldsOf(given.response), '4xx': errorResponse, '5xx': errorResponse };
  const schema = { ...others, ...(scope === 'anyone' ? {} : { security, response }) };
  if (!isContentBody(body)) return jsonSchemaTransform({ ...route, schema: { ...schema, body } });
  const described = jsonSchemaTransform({ ...route, schema });
  const content = Object.entries(body.content).map(([type, { schema: one }]) => {
    return [type, { schema: jsonSchemaTransform({ ...route, schema: { body: one } }).schema.body }] as const;
  });
  return { ...described, schema: { ...described.schema, body: { content: Object.fromEntries(content) } } };
};

interface ContentBody {
  readonly content: Readonly<Record<string, { readonly schema: unknown }>>;
}

function isContentBody(body: unknown): body is ContentBody {
  return typeof body === 'object' && body !== null && 'content' in body;
}
