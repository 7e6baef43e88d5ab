// Clients that are generated from a node's OpenAPI document record, retry, search and make a link.
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { itUnless } from '../fixtures/prerequisites.ts';
import { API_KEY, withTestServer } from '../fixtures/test-server.ts';
import { findProgram } from './harness/find-program.ts';

const TSC = join(import.meta.dirname, '../../node_modules/.bin/tsc');

const python = (url: string): string => `
from generated import AuthenticatedClient
from generated.api.audit_trail import count_events, create_viewer_token, record_event, search_events
from generated.models import AuditEventInput, EntityInput, TokenRequestInput

client = AuthenticatedClient("${url}", token="${API_KEY}")
event = AuditEventInput(tenant="acme", action="user.login", actor=EntityInput(id="usr_81"))
for _ in range(2):
    print(record_event.sync(client=client, body=event, idempotency_key="k").version)
page = search_events.sync(client=client, tenant="acme", q="action:user.login", since="1h")
print(page.events[0].json["actor"]["id"])
print(count_events.sync(client=client, tenant="acme", by=["action", "actor.id"]).count)
print(create_viewer_token.sync(client=client, body=TokenRequestInput(tenant="acme", console_url="${url}")).link)
`;

const typescript = (url: string): string => `
import { Api } from './api.js';

const api = new Api({ baseUrl: '${url}', baseApiParams: { headers: { 'api-key': '${API_KEY}' } } });
const event = { tenant: 'acme', action: 'user.login', actor: { id: 'usr_81' } };
for (const key of ['k', 'k'])
  console.log(String((await api.auditEvents.recordEvent(event, { headers: { 'idempotency-key': key } })).data.version));
const page = await api.search.searchEvents({ tenant: 'acme', q: 'action:user.login', since: '1h' });
console.log(page.data.events[0].json.actor.id);
console.log(String((await api.search.countEvents({ tenant: 'acme', by: ['action', 'actor.id'] })).data.count));
console.log((await api.tokens.createViewerToken({ tenant: 'acme', consoleUrl: '${url}' })).data.link);
`;

interface Context {
  readonly generator: string;
  readonly url: string;
  /** Has openapi.json. */
  readonly directory: string;
  /** Runs a program in the directory, and returns its output. */
  readonly run: (program: string, args: string) => Promise<string>;
}

function testGenerator(name: string, generateAndRun: (context: Context) => Promise<string>): void {
  const generator = findProgram(name);
  itUnless(generator === undefined && `needs ${name}`)(
    `records and searches with a client from ${name}`,
    () =>
      withTestServer(async ({ url, directory }) => {
        writeFileSync(join(directory, 'openapi.json'), await (await fetch(`${url}/openapi.json`)).text());
        const run = async (program: string, args: string) =>
          (await promisify(execFile)(program, args.split(' '), { cwd: directory })).stdout;
        const output = await generateAndRun({ generator: generator!, url, directory, run });
        expect(output).toMatch(/^(\d+)\n\1\nusr_81\n1\nhttp:\S+#token=\S+\n$/);
      }),
  );
}

testGenerator('openapi-python-client', async ({ generator, url, directory, run }) => {
  // The hooks only format the code.
  writeFileSync(join(directory, 'config.yml'), 'post_hooks: []');
  await run(
    generator,
    'generate --path openapi.json --meta none --config config.yml --output-path generated',
  );
  // The generator only warns when it omits an operation.
  const files = readdirSync(join(directory, 'generated/api'), { recursive: true, encoding: 'utf8' });
  const operations = readFileSync(join(directory, 'openapi.json'), 'utf8').match(/"operationId"/g)!;
  expect(files.filter((file) => /[a-z]\.py$/.test(file))).toHaveLength(operations.length);
  writeFileSync(join(directory, 'app.py'), python(url));
  // The generator's own environment has the client's dependencies.
  return run(join(dirname(realpathSync(generator)), 'python3'), 'app.py');
});

testGenerator('swagger-typescript-api', async ({ generator, url, directory, run }) => {
  await run(generator, 'generate --path openapi.json --output . --name api.ts');
  writeFileSync(join(directory, 'package.json'), '{"type":"module"}');
  writeFileSync(join(directory, 'app.ts'), typescript(url));
  await run(TSC, '--strict --target es2022 --module nodenext app.ts');
  return run(process.execPath, 'app.js');
});
