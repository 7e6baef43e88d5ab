// What `mountViewer` refuses to show. testutils/e2e/embedded-viewer.extended.test.ts has a browser.
import { setImmediate as settle } from 'node:timers/promises';
import { refusalOf } from '../../../testutils/fixtures/refusal.ts';
import { mountViewer, type MountedViewer, type ViewerOptions } from './mount.ts';

const LINK = 'https://log.example/#token=t';

const contentWindow = { postMessage: jest.fn() };
const ownerDocument = {
  createElement: () => ({ contentWindow, style: {}, remove: () => undefined }),
  defaultView: new EventTarget(),
};

/** Resolves with the address of the frame, or rejects with the first error. */
function mount(link: unknown, options: Partial<ViewerOptions> = {}): Promise<string> {
  let viewer: MountedViewer | undefined;
  return new Promise<string>((resolve, onError) => {
    const append = ({ src }: { readonly src: string }) => resolve(src);
    viewer = mountViewer({ ownerDocument, append }, { link: () => link as string, onError, ...options });
  }).finally(() => viewer?.unmount());
}

it('shows a viewer link in a frame', async () => {
  expect(await mount(LINK)).toBe(LINK);
});

it.each([
  'javascript:alert(1)//#token=t',
  'data:text/html,a#token=t',
  'https://log.example/',
  { link: LINK },
])('shows no frame for the link %j', async (link) => {
  expect(await refusalOf(() => mount(link))).toBe(
    'bad-request: mountViewer: "link" did not return a viewer link',
  );
});

it.each([
  ['a missing element', null, () => LINK],
  ['a link that cannot be renewed', { ownerDocument }, LINK],
])('refuses %s', async (_, container, link) => {
  expect(await refusalOf(() => mountViewer(container as never, { link } as never).unmount())).toBe(
    'bad-request: mountViewer: expected an element, and a function as "link"',
  );
});

it("adds the first filter to the link, and nothing else from the page's address", async () => {
  expect(await mount(LINK, { filter: { query: 'a&token=x' } })).toBe(`${LINK}&query=a%26token%3Dx`);
  const filter = new URLSearchParams('token=x&vkey=y&label=z&sort=asc');
  expect(await mount(LINK, { filter })).toBe(`${LINK}&sort=asc`);
});

it.each([{ actor: 'u1' }, { since: new Date(0) }, 'denied', null])(
  'refuses the filter %j',
  async (filter) => {
    expect(await refusalOf(() => mount(LINK, { filter: filter as never }))).toContain(
      'bad-request: mountViewer: filter',
    );
  },
);

it('passes on well-formed reports of its own frame, until it is unmounted', async () => {
  const onReport = jest.fn();
  let viewer: MountedViewer | undefined;
  await new Promise((append) => {
    viewer = mountViewer(
      { ownerDocument, append },
      { link: () => LINK, onFilter: onReport, onExport: onReport },
    );
  });
  function send(data: object, sender: object = {}): void {
    const own = { data, source: contentWindow, origin: 'https://log.example' };
    ownerDocument.defaultView.dispatchEvent(Object.assign(new Event('message'), own, sender));
  }
  const file = { format: 'csv', count: 2, filter: { query: 'a' } };
  const exported = { type: 'qed:export', ...file };
  const filtered = { type: 'qed:filter', filter: { query: 'a', since: 1, customer: 'other' } };
  for (const message of [exported, filtered]) {
    send(message);
    send(message, { origin: 'https://evil.example' });
    send(message, { source: {} });
  }
  send({ ...exported, format: 'pdf' });
  send({ ...exported, count: '2' });
  viewer?.unmount();
  send(exported);
  expect(onReport.mock.calls).toEqual([[file], [{ query: 'a' }]]);
});

it.each([
  [
    ['u1', 7],
    ['u1', '7'],
  ],
  [[{ id: 'u1', email: 'ann@example.org' }], undefined],
  [{ u1: 'Ann' }, undefined],
  [Array.from({ length: 10_001 }, String), undefined],
])('passes on only a bounded list of identifiers as actors (%#)', async (list, sent) => {
  const onError = jest.fn();
  let viewer: MountedViewer | undefined;
  await new Promise((append) => {
    viewer = mountViewer(
      { ownerDocument, append },
      { link: () => LINK, actors: () => list as never, onError },
    );
  });
  const data = { type: 'qed:question', serial: 1, question: { about: 'actors' } };
  const message = { data, source: contentWindow, origin: 'https://log.example' };
  ownerDocument.defaultView.dispatchEvent(Object.assign(new Event('message'), message));
  await settle();
  viewer?.unmount();
  expect(contentWindow.postMessage).toHaveBeenLastCalledWith(
    { type: 'qed:answer', serial: 1, captions: sent?.map((id) => [id, '']) },
    message.origin,
  );
  expect(onError).toHaveBeenCalledTimes(sent ? 0 : 1);
});

it('sends the current appearance whenever its frame asks, and then each change', async () => {
  contentWindow.postMessage.mockClear();
  let viewer: MountedViewer | undefined;
  const frame = await new Promise<{ src: string }>((append) => {
    viewer = mountViewer({ ownerDocument, append }, { link: () => LINK, theme: 'light', accent: '#123456' });
  });
  expect(frame.src).toBe(`${LINK}&accent=%23123456&theme=light`);
  viewer!.setAppearance({ theme: 'dark' });
  const request = { data: { type: 'qed:appearance-request' }, source: contentWindow };
  for (const origin of ['https://evil.example', 'https://log.example'])
    ownerDocument.defaultView.dispatchEvent(Object.assign(new Event('message'), request, { origin }));
  viewer!.setAppearance({ theme: undefined, background: '#101418' });
  expect(await refusalOf(() => viewer!.setAppearance({ theme: 'blue' as never }))).toContain('bad-request');
  viewer!.unmount();
  expect(contentWindow.postMessage.mock.calls).toEqual(
    [
      { accent: '#123456', theme: 'dark' },
      { accent: '#123456', theme: '', background: '#101418' },
    ].map((appearance) => [{ type: 'qed:appearance', appearance }, 'https://log.example']),
  );
});
