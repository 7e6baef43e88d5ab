// The viewer's rows have one height. Whatever an event has in it, its row must not mislead.
import { type Browser, type Frame, type Page } from 'playwright-core';
import { ASSISTANT, USERS } from '../../cmd/demo/directory.ts';
import { startBrowser } from './browser.ts';
import { describeInBrowser, findA11yViolations } from './pages.ts';
import { startHostedTrail, type HostedTrail } from './trail-host.ts';

const ACTION = 'organization.sso_connection.certificate_rotation.requested';
const RANGE = '192.168.100.0/24';
const HOST = `actors: () => ${JSON.stringify([ASSISTANT.id, USERS.maximiliane.id])},
  actions: { '${ACTION}': 'asked to rotate the certificate of a connection' }`;

/** Lists the parts that are outside their row, and the parts that must be whole but are not. */
const CUT_PARTS = `[...document.querySelectorAll('tr[data-version]')].flatMap((row) => {
  const whole = '.failure, .unknown-outcome, .other-outcome, .badge, .further, .open > span';
  return [...row.querySelectorAll(whole + ', .party, .on-behalf, .extra > p:first-child')].filter((part) => {
    const box = part.getBoundingClientRect();
    const edges = [row, part.closest('td')].map((one) => one.getBoundingClientRect());
    if (edges.some(({ bottom }) => box.bottom > bottom + 1)) return true;
    return part.matches(whole) && (part.scrollWidth > part.clientWidth + 1 || box.right > edges[1].right + 1);
  }).map((part) => part.textContent);
})`;

describeInBrowser((browserPath) => {
  let browser: Browser;
  let trail: HostedTrail;
  let page: Page;

  beforeAll(async () => {
    trail = await startHostedTrail({ length: 1 });
    const crowded = {
      action: ACTION,
      actor: ASSISTANT,
      onBehalfOf: USERS.maximiliane,
      targets: [USERS.maximiliane, USERS.olga, USERS.dana],
      metadata: { changes: { cidrs: { from: [RANGE], to: ['0.0.0.0/0'] }, mfa: { from: true, to: false } } },
    };
    await trail.client.record({ ...crowded, targets: [{ id: 'buyer_1' }] });
    await (await trail.client.previewErasure('buyer_1')).run({ reason: 'request 17' });
    for (const outcome of [false, { result: 'denied' }, 'failure'])
      await trail.client.add(JSON.stringify({ ...crowded, outcome }));
    await trail.client.record({ ...crowded, onBehalfOf: undefined, outcome: 'success' });
    browser = await startBrowser(browserPath);
  });
  afterAll(async () => {
    await browser.close();
    await trail.stop();
  });
  afterEach(() => page.close());

  async function open(width: number, options = ''): Promise<Frame> {
    page = await browser.newPage({ viewport: { width, height: 1000 } });
    page.setDefaultTimeout(10_000);
    const frame = await trail.mount(page, `${HOST}, ${options}`);
    await frame.locator('[data-payload=erased]').getByText(USERS.maximiliane.name).waitFor();
    return frame;
  }

  it.each([
    [320, 'en'],
    [320, 'de'],
    [360, 'en'],
    [360, 'de'],
    [640, 'de'],
    [900, 'de'],
    [1440, 'de'],
  ])('keeps outcomes, states, targets and changes at %i px in %s', async (width, language) => {
    const frame = await open(width, `language: '${language}'`);
    expect(await frame.evaluate(CUT_PARTS)).toEqual([]);
    expect(await frame.locator('.other-outcome').allInnerTexts()).toEqual([
      expect.stringMatching(/: (?:denied|Verweigert)$/),
      expect.stringMatching(/: false$/),
    ]);
    if (width === 320) expect(await findA11yViolations(page, ['light'], frame)).toEqual([]);
  });

  it('says of an erased event that its content is gone, and that its time is that of recording', async () => {
    const frame = await open(1000, `language: 'de'`);
    const row = frame.locator('[data-payload=erased]');
    expect(await row.innerText()).toMatch(/^Aufgezeichnet[^]*Inhalt gelöscht/);
    await row.locator('.open').click();
    expect(await frame.locator('.detail dl').innerText()).toMatch(/Zeit\s+Unbekannt\s+Aufgezeichnet/);
  });

  it('translates a success, and keeps a changed value on one line where there is room', async () => {
    const frame = await open(1000, `language: 'de'`);
    await frame.locator('.open').first().click();
    const { height } = (await frame.locator('.changes').getByRole('button', { name: RANGE }).boundingBox())!;
    expect([height < 30, await frame.locator('.detail').innerText()]).toEqual([
      true,
      expect.stringContaining('Erfolgreich'),
    ]);
  });

  it('suggests an action with its whole name', async () => {
    const frame = await open(1000);
    await frame.fill('[role=search] input', 'rotat');
    await frame.press('[role=search] input', 'Enter');
    expect(await frame.locator('.by-name .identifier').innerText()).toBe(ACTION);
  });
});
