// The SQL that `qed relay --print-schema` prints: the outbox table, and the function that fills it.
//
// `qed.audit` repeats the validation and masking of `record`, so that no transaction commits whose
// event cannot be logged, and no secret reaches the table. Both are tested with the same vectors.
import { CANONICAL_DEPTH_MAX } from '../../core/crypto/canonical.ts';
import { EVENT_BYTES_MAX } from '../../core/protocol/limits.ts';
import {
  foldName,
  PASSWORD_NAMES,
  REDACTED,
  SECRET_NAMES,
  VALUE_NAMES,
} from '../../core/protocol/mask-secrets.ts';
import { TENANT_NAME_BYTES_MAX } from '../../core/protocol/tenant.ts';
import { REJECTED } from './outbox.ts';

/** The condition for a row in its tenant's queue. A query must repeat it to use the index. */
export const IS_QUEUED = `(version IS NULL AND coalesce(error, '') NOT LIKE '${REJECTED}%')`;

const PASSWORDS = PASSWORD_NAMES.map(foldName);
const SECRETS = SECRET_NAMES.map(foldName);
/** The condition for the object as which Node encodes bytes. */
const IS_BUFFER = `node -> 'type' = '"Buffer"' AND jsonb_typeof(node -> 'data') = 'array'`;

export const SCHEMA = `-- The outbox of qed relay, for PostgreSQL 13 or later. It is safe to apply this again.
CREATE SCHEMA IF NOT EXISTS qed;

CREATE TABLE IF NOT EXISTS qed.outbox (
  id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  tenant text NOT NULL,
  salt uuid NOT NULL,                  -- also in the payload; the idempotency key
  payload text NOT NULL,               -- exactly what is logged
  created_at timestamptz NOT NULL,
  due timestamptz NOT NULL,            -- no relay claims the row before this time
  attempts integer NOT NULL DEFAULT 0, -- how often it was claimed
  error text,                          -- why the last attempt failed
  version bigint,                      -- set while the event is logged, but not yet archived
  log_time bigint                      -- the time of that version, in Unix milliseconds
);
-- Each tenant's waiting rows are delivered in order. Logged and rejected rows hold back nothing.
CREATE INDEX IF NOT EXISTS outbox_queued ON qed.outbox (tenant, id)
  WHERE ${IS_QUEUED};
CREATE INDEX IF NOT EXISTS outbox_unqueued ON qed.outbox (due)
  WHERE NOT ${IS_QUEUED};
DROP INDEX IF EXISTS qed.outbox_due;

CREATE OR REPLACE FUNCTION qed.reject(reason text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  RAISE invalid_parameter_value USING MESSAGE = 'cannot record the event: ' || reason;
END $$;

-- Validates an object, and omits its empty fields. "empties" has the empty value of each known
-- field, which also gives its type. Unknown fields are rejected, so that passing a whole user
-- record cannot log its secrets.
CREATE OR REPLACE FUNCTION qed.read_fields(object jsonb, path text, required text, empties jsonb)
RETURNS jsonb LANGUAGE plpgsql AS $$
DECLARE
  names jsonb;
  name text;
BEGIN
  IF jsonb_typeof(object) IS DISTINCT FROM 'object' THEN
    PERFORM qed.reject(path || ' must be an object');
  END IF;
  names := jsonb_path_query_array(object, '$.keyvalue().key');
  FOR i IN 0 .. jsonb_array_length(names) - 1 LOOP
    name := names ->> i;
    CONTINUE WHEN jsonb_typeof(object -> name) = jsonb_typeof(empties -> name) AND object -> name <> empties -> name;
    IF NOT empties ? name THEN
      PERFORM qed.reject(format('%s has the unknown field %s; put other data in metadata', path, names -> i));
    ELSIF object -> name NOT IN ('null', empties -> name) THEN
      PERFORM qed.reject(format('%s.%s must be a JSON %s', path, name, jsonb_typeof(empties -> name)));
    END IF;
    object := object - name;
  END LOOP;
  IF NOT object ? required THEN
    PERFORM qed.reject(format('%s.%s must be a non-empty string', path, required));
  END IF;
  RETURN object;
END $$;

-- Converts an RFC 3339 timestamp to UTC with milliseconds. A cast would round, and accept other
-- forms. PostgreSQL has no year 0, so this calculates 400 years later, where the calendar repeats.
CREATE OR REPLACE FUNCTION qed.read_time(given text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  day date;
  utc timestamp;
  zone text := CASE WHEN right(given, 1) IN ('Z', 'z') THEN 'Z' ELSE right(given, 6) END;
BEGIN
  IF given ~ ('^[0-9]{4}-(0[1-9]|1[0-2])-[0-9]{2}[Tt]([01][0-9]|2[0-3]):[0-5][0-9]:([0-5][0-9]|60)([.][0-9]+)?'
      || '([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$') THEN
    day := make_date(left(given, 4)::int + 400, substr(given, 6, 2)::int, 1) + substr(given, 9, 2)::int - 1;
    utc := day + substr(given, 12, 5)::time - replace(zone, 'Z', '0')::interval
      + make_interval(secs => least(substr(left(given, -length(zone)), 18, 6)::numeric, 59.999));
    IF to_char(day, 'MM') = substr(given, 6, 2) AND extract(year FROM utc) BETWEEN 400 AND 10399 THEN
      RETURN to_char(extract(year FROM utc) - 400, 'FM0000') || to_char(utc, '-MM-DD"T"HH24:MI:SS.MS"Z"');
    END IF;
  END IF;
  PERFORM qed.reject('event.occurredAt must be a timestamp such as 2026-03-01T12:00:00Z');
END $$;

-- Folds only ASCII letters, whatever the locale, and removes "_" and "-".
CREATE OR REPLACE FUNCTION qed.fold_name(name text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT translate(name, 'ABCDEFGHIJKLMNOPQRSTUVWXYZ_-', 'abcdefghijklmnopqrstuvwxyz')
$$;

-- Replaces every string and number in a value. "masks" has the replacement for each of the two
-- types.
CREATE OR REPLACE FUNCTION qed.mask_all(node jsonb, masks jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
  IF ${IS_BUFFER} THEN
    RETURN masks -> 'string';
  ELSIF jsonb_typeof(node) = 'object' THEN
    RETURN (SELECT coalesce(jsonb_object_agg(key, qed.mask_all(value, masks)), '{}') FROM jsonb_each(node));
  ELSIF jsonb_typeof(node) = 'array' THEN
    RETURN (SELECT coalesce(jsonb_agg(qed.mask_all(value, masks) ORDER BY ordinality), '[]')
      FROM jsonb_array_elements(node) WITH ORDINALITY);
  END IF;
  RETURN coalesce(masks -> jsonb_typeof(node), node);
END $$;

-- Replaces everything below the name of a password, and the values of the other secrets.
CREATE OR REPLACE FUNCTION qed.mask(node jsonb, is_secret boolean, masks jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
  IF is_secret AND ${IS_BUFFER} THEN
    RETURN masks -> 'string';
  ELSIF jsonb_typeof(node) = 'object' THEN
    RETURN (SELECT coalesce(jsonb_object_agg(key, CASE
        WHEN name = ANY ('{${PASSWORDS.join(',')}}') THEN qed.mask_all(value, masks)
        ELSE qed.mask(value, name = ANY ('{${SECRETS.join(',')}}')
          OR is_secret AND name = ANY ('{${VALUE_NAMES.join(',')}}'), masks) END), '{}')
      FROM jsonb_each(node), qed.fold_name(key) AS name);
  ELSIF jsonb_typeof(node) = 'array' THEN
    RETURN (SELECT coalesce(jsonb_agg(qed.mask(value, is_secret, masks) ORDER BY ordinality), '[]')
      FROM jsonb_array_elements(node) WITH ORDINALITY);
  END IF;
  RETURN CASE WHEN is_secret THEN qed.mask_all(node, masks) ELSE node END;
END $$;

-- Records an event if the transaction commits. It runs as its owner, so callers need no access to
-- the table.
CREATE OR REPLACE FUNCTION qed.audit(tenant text, event jsonb) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  entity CONSTANT jsonb := '{"id": "", "type": "", "name": "", "email": "", "metadata": {}}';
  called_at CONSTANT timestamptz := clock_timestamp();
  salt CONSTANT uuid := gen_random_uuid();
  -- As bytes, because the database may have another encoding.
  name CONSTANT bytea := convert_to(tenant, 'UTF8');
  fields jsonb;
  targets jsonb[];
  payload text;
BEGIN
  IF coalesce(length(name), 0) NOT BETWEEN 1 AND ${TENANT_NAME_BYTES_MAX} OR encode(name, 'hex') ~ '^(?:..)*(?:[01]|7f|c2[89])' THEN
    PERFORM qed.reject('a tenant name must be 1 to ${TENANT_NAME_BYTES_MAX} bytes of UTF-8 without control characters');
  END IF;
  fields := qed.read_fields(event, 'event', 'action',
    '{"action": "", "actor": {}, "onBehalfOf": {}, "targets": [], "occurredAt": "", "outcome": "", "context": {}, "metadata": {}}');
  IF event @? 'strict $.**{${CANONICAL_DEPTH_MAX}} ? (@.type() == "object" || @.type() == "array")' THEN
    PERFORM qed.reject('it is nested deeper than ${CANONICAL_DEPTH_MAX} levels');
  ELSIF event @? 'strict $.** ? (@.type() == "number").abs() ? (@ > ${Number.MAX_SAFE_INTEGER} && @ < 1e21 || @ > ${Number.MAX_VALUE})' THEN
    PERFORM qed.reject('a number is too large to be exact; encode it as a string');
  END IF;
  -- An empty object is an entity without its id: omitting it would hide an impersonation.
  IF event -> 'onBehalfOf' <> 'null' THEN
    fields := jsonb_set(fields, '{onBehalfOf}', qed.read_fields(event -> 'onBehalfOf', 'event.onBehalfOf', 'id', entity));
  END IF;
  IF fields ? 'targets' THEN
    FOR i IN 0 .. jsonb_array_length(fields -> 'targets') - 1 LOOP
      targets[i] := qed.read_fields(jsonb_extract_path(fields, 'targets', i::text), format('event.targets[%s]', i), 'id', entity);
    END LOOP;
    fields := jsonb_set(fields, '{targets}', to_jsonb(targets));
  END IF;
  fields := fields || jsonb_build_object(
    'actor', qed.read_fields(event -> 'actor', 'event.actor', 'id', entity),
    'salt', replace(salt::text, '-', ''),
    'occurredAt', CASE WHEN event ->> 'occurredAt' IS NULL
      THEN to_char(called_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')
      ELSE qed.read_time(event ->> 'occurredAt') END);
  payload := fields;
  -- Most events have no secret, and searching the text costs less than visiting every value.
  IF qed.fold_name(payload) ~ '"(?:${[...PASSWORDS, ...SECRETS].join('|')})":' THEN
    payload := qed.mask(fields, false, '{"string": "${REDACTED}", "number": "${REDACTED}"}');
    -- The shortest string and number cannot enlarge the event.
    IF length(convert_to(payload, 'UTF8')) > ${EVENT_BYTES_MAX} THEN
      payload := qed.mask(fields, false, '{"string": "", "number": 0}');
    END IF;
  END IF;
  IF length(convert_to(payload, 'UTF8')) > ${EVENT_BYTES_MAX} THEN
    PERFORM qed.reject('with its time and salt, it is larger than ${EVENT_BYTES_MAX} bytes');
  END IF;
  INSERT INTO qed.outbox (tenant, salt, payload, created_at, due) VALUES (tenant, salt, payload, called_at, called_at);
END $$;

REVOKE ALL ON FUNCTION qed.audit, qed.fold_name, qed.mask, qed.mask_all, qed.read_fields, qed.read_time, qed.reject FROM PUBLIC;`;
