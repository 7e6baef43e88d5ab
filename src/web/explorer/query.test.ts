import { filterOf, formatView, parseView, viewOf, type View } from './query.ts';

const parse = (text: string): View => parseView(new URLSearchParams(text));

it('restores a view from its URL, whatever the query contains', () => {
  const view: View = {
    query: {
      text: 'a:b&q=c d+%3A ?#/é',
      time: 'log',
      sort: 'asc',
      tenant: 'x=y',
      since: 0,
      until: 1_770_000_000_123,
    },
    columns: ['actor', '/a~1b/*'],
    utc: false,
    event: 0,
  };
  expect(parse(formatView(view))).toEqual(view);
  expect(formatView(view)).not.toMatch(/[?#]/);
  expect(parse(formatView({ ...view, columns: [] })).columns).toEqual([]);
});

it('ignores malformed fields', () => {
  expect(parse('time=other&sort=up&since=never&until=1960-01-01&event=-1')).toEqual(parse(''));
});

it.each([undefined, null])('distinguishes all tenants from the default one (%s)', (tenant) => {
  const view = parse('');
  expect(parse(formatView({ ...view, query: { ...view.query, tenant } })).query.tenant).toBe(tenant);
});

it("keeps the open event in a viewer's filter, apart from the query that an export reads", () => {
  const { query, event } = viewOf({ query: 'a', event: '0' });
  expect([filterOf(query, event), filterOf(query)]).toEqual([{ query: 'a', event: '0' }, { query: 'a' }]);
});
