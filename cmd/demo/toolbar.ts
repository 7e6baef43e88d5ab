// The buttons that the demo's proxy adds above the console, which itself is unchanged.
import { TAMPER_MODES, type TamperMode } from './tamper.ts';

const TEXTS: Readonly<Record<TamperMode, { button: string; status: string }>> = {
  alter: { button: 'Alter an event', status: 'The server now alters one event in each response.' },
  hide: { button: 'Hide an event', status: 'The server now hides one event in each response.' },
  off: { button: 'Undo', status: 'Make the server tamper with the log, and see what this page does.' },
};

const SCRIPT = `for (const button of document.querySelectorAll('#tamper button'))
  button.onclick = () => fetch('tamper/' + button.value, { method: 'POST' }).then(() => location.reload());`;

const STYLE = `body.app { display: flex; flex-direction: column; min-height: 100dvh }
body > #console { flex: 1; min-height: 0 }
#tamper { display: flex; flex-wrap: wrap; align-items: center; gap: 0.5rem }
#tamper { padding: 0.5rem 1.25rem; background: var(--warn-tint) }
#tamper span { margin-right: auto }
#tamper button { padding: 0.15rem 0.75rem }`;

/** The console's content security policy forbids inline code. */
export const TOOLBAR_FILES = new Map([
  ['/tamper.js', { type: 'text/javascript', text: SCRIPT }],
  ['/tamper.css', { type: 'text/css', text: STYLE }],
]);

export function addToolbar(html: string, current: TamperMode): string {
  const buttons = TAMPER_MODES.map(
    (mode) => `<button value="${mode}"${mode === current ? ' disabled' : ''}>${TEXTS[mode].button}</button>`,
  );
  const toolbar = `<link rel="stylesheet" href="tamper.css" />
    <script src="tamper.js" type="module"></script>
    <aside id="tamper"><span><b>Demo:</b> ${TEXTS[current].status}</span>${buttons.join('')}</aside>`;
  return html.replace(/<body[^<>]*>/, `$&${toolbar}`);
}
