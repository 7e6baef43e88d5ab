// Drives an installed Firefox over W3C WebDriver. Playwright needs its own patched build instead.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { itUnless } from '../../fixtures/prerequisites.ts';
import { freePort, withTempDir } from '../../fixtures/temp.ts';
import { found, until } from '../../fixtures/wait-until.ts';
import { TIME_ZONE } from '../browser.ts';
import { findProgram } from './find-program.ts';

const FIREFOX = findProgram('firefox-esr') ?? findProgram('firefox');
const GECKODRIVER = findProgram('geckodriver');
const COMMAND_TIMEOUT_MS = 90_000;
/** WebDriver's property name for the ID of an element, and its code for the Enter key. */
const ELEMENT_ID = 'element-6066-11e4-a52e-4f735466cecf';
const ENTER = '\uE007';

const NO_BACKGROUND_NETWORKING = {
  'app.normandy.enabled': false,
  'browser.region.network.url': '',
  'browser.safebrowsing.downloads.enabled': false,
  'datareporting.policy.dataSubmissionEnabled': false,
  'dom.push.connection.enabled': false,
  'extensions.update.enabled': false,
  'media.gmp-manager.updateEnabled': false,
  'network.captive-portal-service.enabled': false,
  'network.connectivity-service.enabled': false,
  // Services without a switch fail to resolve their host. `localhost` needs no lookup.
  'network.dns.disabled': true,
  'network.proxy.type': 0,
};

export const itWithFirefox = itUnless(
  (FIREFOX === undefined && 'there is no Firefox: install the package firefox-esr') ||
    (GECKODRIVER === undefined && 'there is no geckodriver: install it from conda-forge'),
);

/** One browser tab. Selectors are CSS, and actions wait until their element is visible. */
export interface Firefox {
  /** Loads the page, and directs all further calls to its frame of another origin. */
  openFrame(pageUrl: string): Promise<void>;
  /** Returns the current text of each matching element, visible or not. */
  texts(selector: string): Promise<string[]>;
  click(selector: string, text: string): Promise<void>;
  /** Types into a field, and presses Enter. */
  submit(selector: string, text: string): Promise<void>;
  /** Clicks, and returns the path of the downloaded file once it is complete. */
  download(selector: string, text: string): Promise<string>;
}

/** Runs the work in a headless Firefox with a new profile, and removes everything afterwards. */
export function withFirefox(work: (firefox: Firefox) => Promise<void>): Promise<void> {
  return withTempDir(async (home) => {
    const downloads = join(home, 'downloads');
    mkdirSync(downloads);
    const port = await freePort();
    const driver = spawn(GECKODRIVER!, ['--port', `${port}`], {
      env: { PATH: process.env['PATH'], HOME: home, TMPDIR: home, TZ: TIME_ZONE },
    });
    let output = '';
    for (const stream of [driver.stdout, driver.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => (output += text));
    await once(driver, 'spawn');
    const closed = once(driver, 'close');
    try {
      await until('geckodriver listens', () => {
        if (driver.exitCode !== null) throw new Error(`cannot start geckodriver: ${output}`);
        return output.includes('Listening on');
      });
      const { url, pid } = await startSession(`http://127.0.0.1:${port}`, downloads);
      // Firefox would outlive geckodriver. Its own child processes exit with it.
      await work(tabOf(url, downloads)).finally(() => process.kill(pid, 'SIGKILL'));
    } finally {
      driver.kill('SIGKILL');
      await closed;
    }
  });
}

/** Starts Firefox, and returns its process ID and the URL of its WebDriver session. */
async function startSession(driverUrl: string, downloads: string): Promise<{ url: string; pid: number }> {
  const options = {
    binary: FIREFOX,
    args: ['-headless', '-width', '1280', '-height', '1000'],
    prefs: {
      ...NO_BACKGROUND_NETWORKING,
      'browser.download.dir': downloads,
      // The value 2 selects the directory above.
      'browser.download.folderList': 2,
      'browser.download.alwaysOpenPanel': false,
    },
  };
  const { sessionId, capabilities } = await command<{
    sessionId: string;
    capabilities: { 'moz:processID': number };
  }>(`${driverUrl}/session`, {
    capabilities: { alwaysMatch: { 'moz:firefoxOptions': options } },
  });
  return { url: `${driverUrl}/session/${sessionId}`, pid: capabilities['moz:processID'] };
}

function tabOf(session: string, downloads: string): Firefox {
  const evaluate = <Value>(expression: string, ...args: string[]) =>
    command<Value>(`${session}/execute/sync`, { script: `return ${expression}`, args });

  const findId = (selector: string, text = '') =>
    found(`${selector} is visible with the text "${text}"`, async () => {
      const element = await evaluate<{ [ELEMENT_ID]: string } | null>(
        `[...document.querySelectorAll(arguments[0])].find((element) =>
          element.checkVisibility() && !element.disabled && element.textContent.includes(arguments[1]))`,
        selector,
        text,
      );
      return element?.[ELEMENT_ID];
    });

  async function click(selector: string, text: string): Promise<void> {
    await command(`${session}/element/${await findId(selector, text)}/click`, {});
  }

  return {
    async openFrame(url) {
      await command(`${session}/url`, { url });
      const id = await findId('iframe');
      // A frame starts with a blank document of its parent's origin, in the parent's process.
      await until('the frame has another origin', () =>
        evaluate<boolean>(`document.querySelector('iframe').contentDocument === null`),
      );
      await command(`${session}/frame`, { id: { [ELEMENT_ID]: id } });
      // The new process starts with a blank document too. A script returns null if that unloads.
      await until('the frame has loaded', () =>
        evaluate<boolean>(`location.href !== 'about:blank' && document.readyState === 'complete'`),
      );
    },
    texts: (selector) =>
      evaluate(
        '[...document.querySelectorAll(arguments[0])].map((element) => element.textContent)',
        selector,
      ),
    click,
    async submit(selector, text) {
      await command(`${session}/element/${await findId(selector)}/value`, { text: text + ENTER });
    },
    async download(selector, text) {
      const earlier = new Set(readdirSync(downloads));
      await click(selector, text);
      // Firefox creates an empty file, and replaces it with the finished `.part` file.
      return found('the download is complete', () =>
        readdirSync(downloads)
          .filter((name) => !earlier.has(name) && !name.endsWith('.part'))
          .map((name) => join(downloads, name))
          .find((path) => statSync(path, { throwIfNoEntry: false })?.size),
      );
    },
  };
}

async function command<Value>(url: string, parameters: object): Promise<Value> {
  const response = await fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(parameters),
    signal: AbortSignal.timeout(COMMAND_TIMEOUT_MS),
  });
  if (!response.ok) throw new Error(`WebDriver command ${url} failed: ${await response.text()}`);
  return ((await response.json()) as { value: Value }).value;
}
