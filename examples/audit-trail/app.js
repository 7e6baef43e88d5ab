// A document service that records what its users do, and shows each organisation its audit log.
import { readFile } from 'node:fs/promises';
import Fastify from 'fastify';
import { createClient } from 'qed-client';

const { PORT = '3000', QED_ENDPOINT = 'http://127.0.0.1:8800', QED_VKEY, QED_API_KEY } = process.env;
const log = createClient({ endpoints: [QED_ENDPOINT], trust: QED_VKEY, apiKey: QED_API_KEY });
const page = await readFile(new URL('index.html', import.meta.url));

// A real application takes these from the authenticated session, never from request parameters.
const organisation = { id: 'org_17', name: 'Acme' };
const user = { id: 'usr_81', name: 'Alice Ng', email: 'alice@acme.example' };

const app = Fastify();
app.get('/', (_request, reply) => reply.type('text/html').send(page));

app.post('/share', async (request) => {
  // If the event cannot be recorded, this throws and the request fails.
  await log.record({
    tenant: organisation.id,
    action: 'document.shared',
    actor: user,
    targets: [{ type: 'document', id: 'doc_3', name: 'Q3 forecast' }],
    context: { ip: request.ip },
  });
  return { message: 'Shared.' };
});

// The token reads all events of the organisation, so restrict this route to its administrators.
app.post('/viewer', async () => {
  const { token, link } = await log.createViewerToken({ tenant: organisation.id });
  const appearance = new URLSearchParams({ title: `${organisation.name} activity`, accent: '#5b3df5' });
  return { token, link: `${link}&${appearance}` };
});

console.log(`listening at ${await app.listen({ host: '127.0.0.1', port: Number(PORT) })}`);
