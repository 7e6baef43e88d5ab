// Validates input against a zod schema. Errors give the field, and the expected and actual value.
import { type FastifyContextConfig, type FastifyInstance } from 'fastify';
import { z } from 'zod';
import { QedError } from '../../core/base/errors.ts';
import { fieldsOf } from '../../core/base/json.ts';

declare module 'fastify' {
  interface FastifyContextConfig {
    /** True for pages and for the protocols of other software, which adds its own parameters. */
    ignoresUnknownParameters?: boolean;
    /** Advice for a caller who sends an unknown query parameter. */
    parameterHint?: string;
  }
}

type Issue = z.core.$ZodIssue;
type Path = readonly PropertyKey[];

/** Returns the parsed value, or throws `bad-request` with the path of the first issue. */
export function validate<Schema extends z.ZodType>(schema: Schema, value: unknown): z.output<Schema> {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  throw new QedError('bad-request', explain(result.error.issues, value, []));
}

/**
 * Makes every route refuse the query parameters that its `schema.querystring` lacks: an ignored
 * filter returns more than the caller has asked for.
 */
export function refuseUnknownParameters(app: FastifyInstance): void {
  app.addHook('onRequest', (request, _reply, done) => {
    const names = Object.keys(fieldsOf(request.query));
    if (names.length > 0 && !request.is404) checkParameters(names, request.routeOptions.config);
    done();
  });
}

function checkParameters(names: readonly string[], config: FastifyContextConfig): void {
  if (config.ignoresUnknownParameters) return;
  const schema = config.schema?.querystring;
  const known = schema instanceof z.ZodObject ? Object.keys(schema.shape) : [];
  // Clients add `stale` whatever the route. It only permits an older answer, so any may ignore it.
  const unknown = names.find((name) => name !== 'stale' && !known.includes(name));
  if (unknown === undefined) return;
  const advice =
    config.scope === 'append' && unknown === 'tenant' ? APPEND_TENANT_HINT : config.parameterHint;
  const accepted = known.length > 0 ? `only these: ${known.join(', ')}` : 'no parameters';
  throw new QedError(
    'bad-request',
    `unknown parameter ${nameOf([unknown.slice(0, NAME_CHARS)])} in the URL`,
    {
      hint: `${advice ?? 'Remove it.'} This URL takes ${accepted}.`,
    },
  );
}

export const APPEND_TENANT_HINT = 'Set "tenant" in each JSON event, or use a bound key.';

function explain([issue]: readonly Issue[], value: unknown, parentPath: Path): string {
  if (issue === undefined) return 'the body: does not match the schema';
  const path = [...parentPath, ...issue.path];
  if (issue.code === 'invalid_union') return explainUnion(issue.errors, value, path);
  if (issue.code === 'unrecognized_keys')
    return `${nameOf([...path, issue.keys[0]!.slice(0, NAME_CHARS)])}: not expected here`;
  if (issue.code === 'custom') return `${nameOf(path)}: ${issue.message}`;
  return `${nameOf(path)}: ${expectation(issue.message)}, got ${describe(valueAt(value, path))}`;
}

/** Reports the union variants with the fewest issues, which the caller most likely intended. */
function explainUnion(variants: readonly Issue[][], value: unknown, path: Path): string {
  const issueCounts = variants.map(countOf);
  const fewest = Math.min(...issueCounts);
  const closest = variants.filter((_form, at) => issueCounts[at] === fewest);
  return [...new Set(closest.map((issues) => explain(issues, value, path)))].join('; or ');
}

/** A type mismatch at the root rules the variant out. */
function countOf(issues: readonly Issue[]): number {
  const weights = issues.map((issue) => {
    if (issue.code === 'unrecognized_keys') return issue.keys.length;
    return issue.path.length === 0 ? Infinity : 1;
  });
  return weights.reduce((sum, weight) => sum + weight, 0);
}

/** At most this much of an unknown field's name is shown. */
const NAME_CHARS = 40;

function nameOf(path: Path): string {
  return path.length === 0 ? 'the body' : JSON.stringify(path.join('.'));
}

/** Strips zod's description of the received value, which `describe` replaces. */
function expectation(message: string): string {
  return message.replace(/^Invalid (?:input|string): /, '').replace(/, received .*/s, '');
}

function valueAt(value: unknown, path: Path): unknown {
  return path.reduce<unknown>(
    (outer, name) => (typeof outer === 'object' && outer !== null ? Reflect.get(outer, name) : undefined),
    value,
  );
}

function describe(value: unknown): string {
  if (value === undefined) return 'nothing';
  if (value === null || typeof value === 'number' || typeof value === 'boolean') return String(value);
  if (typeof value === 'string') return value === '' ? 'an empty string' : 'a string';
  return Array.isArray(value) ? 'a list' : 'an object';
}
