// The title, colours and theme that an application gives the viewer. Anyone can edit a link, so
// only parsed numbers reach CSS, and an invalid value selects the default.
import { decodeHex, encodeHex } from '../../core/crypto/encoding.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { APPEARANCE_NAMES, type AppearanceFields } from '../../client/viewer/messages.ts';

const TITLE_CHARS = 80;
/** Luminance bounds for a contrast of 4.5:1 (WCAG AA) with every background of base.css. */
const LIGHT_LUMINANCE_MAX = 0.13;
const DARK_LUMINANCE_MIN = 0.33;
/** Luminance bounds of a background on which all text within the bounds above has that contrast. */
const LIGHT_GROUND_MIN = 0.77;
const DARK_GROUND_MAX = 0.033;

export interface Appearance {
  /** Undefined unless the application has given one. */
  readonly title: string | undefined;
  /** CSS properties of the root element. An empty value restores the default. */
  readonly style: Readonly<Record<string, string>>;
}

/** Collects the fields of an appearance from untrusted values, and drops all that are not text. */
export function readAppearance(valueOf: (name: string) => unknown): AppearanceFields {
  const entries = APPEARANCE_NAMES.flatMap((name) => {
    const value = valueOf(name);
    return typeof value === 'string' ? [[name, value] as const] : [];
  });
  return Object.fromEntries(entries);
}

export function parseAppearance({ title = '', accent, background, theme }: AppearanceFields): Appearance {
  const rgb = parseColor(accent);
  const ground = parseColor(background);
  const groundIf = (suits: (value: number) => boolean) =>
    ground && suits(luminance(ground)) ? `#${encodeHex(ground)}` : '';
  const dark = groundIf((value) => value <= DARK_GROUND_MAX);
  return {
    title: revealControls(title.trim().slice(0, TITLE_CHARS)) || undefined,
    style: {
      'color-scheme': theme === 'light' || theme === 'dark' ? theme : '',
      '--accent': rgb ? readableAccent(rgb) : '',
      '--tint': rgb ? 'color-mix(in srgb, var(--accent) 8%, var(--raised))' : '',
      '--light-ground': groundIf((value) => value >= LIGHT_GROUND_MIN),
      '--dark-ground': dark,
      // Panels are darker than the host's background, because lighter ones would lose contrast.
      '--dark-raised': dark && `color-mix(in srgb, ${dark} 80%, black)`,
      '--dark-line': dark && `color-mix(in srgb, ${dark} 85%, white)`,
    },
  };
}

const parseColor = (text = '') => decodeHex(text.replace(/^#/, '').toLowerCase(), 3);

function readableAccent(rgb: Uint8Array): string {
  let onLight = rgb;
  let onDark = rgb;
  while (luminance(onLight) > LIGHT_LUMINANCE_MAX) onLight = onLight.map((value) => 0.97 * value);
  while (luminance(onDark) < DARK_LUMINANCE_MIN) onDark = onDark.map((value) => value + 0.03 * (255 - value));
  return `light-dark(#${encodeHex(onLight)}, #${encodeHex(onDark)})`;
}

function luminance([red = 0, green = 0, blue = 0]: Uint8Array): number {
  const linear = (value: number) =>
    value <= 10 ? value / 255 / 12.92 : ((value / 255 + 0.055) / 1.055) ** 2.4;
  return 0.2126 * linear(red) + 0.7152 * linear(green) + 0.0722 * linear(blue);
}
