import { administrators, clientOf, postAs, withApi } from '../../testutils/fixtures/api-client.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';

it('says when a label query finds nothing for a name without a rule', async () => {
  const api = await openTestApi({ api: { access: administrators('k') } });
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

it("does not call an object's history verified without the caveat for unindexed events", () =>
  withApi({ api: { access: administrators('k') } }, async (api) => {
    const client = clientOf(api, { apiKey: 'k', tenant: 'acme' });
    await postAs(api, 'k', '/rules', { rules: [{ name: 'id', pointer: '/ids/*', type: 'value' }] });
    await client.add({ ids: [0] }, { labels: ['plain'] });
    await client.add({ ids: Array.from({ length: 17 }, (_, id) => id) });
    async function read(...query: Parameters<typeof client.findByLabel>) {
      const found = client.findByLabel(...query);
      for await (const { verified } of found) expect(verified).toBe(true);
      return [found.count, found.verdict.notChecked.includes('unlabelled-events')];
    }
    expect(await read('id:0')).toEqual([1, true]);
    expect(await read('id:16')).toEqual([0, true]);
    expect(await read(['plain', 'id:0'], { digestsOnly: true })).toEqual([1, true]);
    expect(await read('plain')).toEqual([1, false]);
    expect(await read('qed:unindexed:id')).toEqual([1, false]);
    expect(await read([])).toEqual([2, false]);
  }));
