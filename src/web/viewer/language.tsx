// Puts the viewer into the language of its link, and then applies the labels of its host.
import { useLayoutEffect, useState } from 'preact/hooks';
import { readCatalog, readLabels, TRANSLATED, type Catalog } from '../shared/texts/catalog.ts';
import { setLanguage, textLocale, type Language } from '../shared/texts/texts.ts';
import { BASE } from '../shared/this-node.tsx';
import { type HostChannel } from './host-channel.tsx';

/** Maximum wait for a catalog, after which the page is English. */
const CATALOG_TIMEOUT_MS = 5_000;

/**
 * Undefined for an invalid tag. Extensions, which select other digits or calendars, are dropped.
 */
export function parseLocale(tag: string | null): string | undefined {
  try {
    return tag ? new Intl.Locale(tag).baseName : undefined;
  } catch {
    return undefined;
  }
}

async function loadCatalog(locale: string | undefined): Promise<Catalog | undefined> {
  const language = TRANSLATED.find((one) => one === locale?.split('-')[0]);
  if (!language) return undefined;
  try {
    const signal = AbortSignal.timeout(CATALOG_TIMEOUT_MS);
    const response = await fetch(`${BASE}texts-${language}.json`, { signal });
    return response.ok ? readCatalog(await response.json()) : undefined;
  } catch {
    return undefined;
  }
}

function apply(language: Language): void {
  setLanguage(language);
  const { locale, labels } = language;
  document.documentElement.lang = locale ? (labels?.size ? locale : textLocale()) : 'en';
}

/**
 * Returns false until the texts are ready. The page does not wait for a host, which may never
 * answer.
 */
export function useLanguage(locale: string | undefined, host: HostChannel | undefined): boolean {
  const [language, setShown] = useState<Language | undefined>(locale ? undefined : {});
  useLayoutEffect(() => {
    let isMounted = true;
    function show(next: Language): void {
      if (!isMounted) return;
      apply(next);
      setShown(next);
    }
    async function load(): Promise<void> {
      const answer = host?.ask({ about: 'labels' });
      const catalog = await loadCatalog(locale);
      if (locale) show({ locale, catalog });
      const labels = readLabels(await answer);
      if (labels.size > 0) show({ locale, catalog, labels });
    }
    void load();
    return () => {
      isMounted = false;
      apply({});
    };
  }, []);
  return language !== undefined;
}
