import { administrators, clientOf, postAs } from '../../testutils/fixtures/api-client.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';

it('says when a label query finds nothing for a name without a rule', async () => {
  const api = await openTestApi({ storeEvents: true, api: { access: administrators('k') } });
  const client = clientOf(api, { apiKey: 'k', tenant: 'acme' });
  async function notesOf(label: string) {
    const found = client.findByLabel(label);
    for await (const { verified } of found) expect(verified).toBe(true);
    return found.notes;
  }
  try {
    await postAs(api, 'k', '/rules', { rules: [{ name: 'action', pointer: '/action', type: 'value' }] });
    await client.add({ action: 'login', outcome: 'failure' }, { labels: ['user:ann'] });
    expect(await notesOf('outcome:failure')).toEqual([expect.stringContaining('rule is named "outcome"')]);
    for (const label of ['action:logout', 'user:ann', 'plain']) expect(await notesOf(label)).toEqual([]);
  } finally {
    await api.close();
  }
});
