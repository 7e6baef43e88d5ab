// The title, accent colour and theme that an application appends to a viewer link. Anyone can edit
// a link, so only parsed numbers reach CSS, and an invalid value selects the default.
import { decodeHex, encodeHex } from '../../core/crypto/encoding.ts';
import { revealControls } from '../../client/display/reveal-controls.ts';

const TITLE_CHARS = 80;
/** Luminance bounds for a contrast of 4.5:1 (WCAG AA) with every background of base.css. */
const LIGHT_LUMINANCE_MAX = 0.13;
const DARK_LUMINANCE_MIN = 0.33;

export interface Appearance {
  readonly title: string;
  /** CSS properties of the root element. An empty value restores the default. */
  readonly style: Readonly<Record<string, string>>;
}

export function parseAppearance(fragment: string): Appearance {
  const fields = new URLSearchParams(fragment.replace(/^#/, ''));
  const theme = fields.get('theme');
  const rgb = decodeHex((fields.get('accent') ?? '').replace(/^#/, '').toLowerCase(), 3);
  return {
    title: revealControls(fields.get('title')?.trim().slice(0, TITLE_CHARS) || 'Audit trail'),
    style: {
      'color-scheme': theme === 'light' || theme === 'dark' ? theme : '',
      '--accent': rgb ? readableAccent(rgb) : '',
      '--tint': rgb ? 'color-mix(in srgb, var(--accent) 8%, var(--ground))' : '',
    },
  };
}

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
