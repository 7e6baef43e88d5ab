// Starts Swagger UI at /docs.

declare const SwaggerUIBundle: (options: object) => void;

interface System {
  readonly React: { readonly createElement: (tag: string, props: object, ...children: unknown[]) => unknown };
}

/**
 * Replaces the Markdown renderer, which assigns to innerHTML. The content security policy forbids
 * that, because this page shares its origin with the console. Descriptions use only code spans.
 */
function plainMarkdown({ React: { createElement } }: System): object {
  function Markdown({ source }: { readonly source?: string | null }): unknown {
    const parts = (source ?? '')
      .split('`')
      .map((text, at) => (at % 2 === 0 ? text : createElement('code', {}, text)));
    return createElement('div', { className: 'renderedMarkdown' }, createElement('p', {}, ...parts));
  }
  return { wrapComponents: { Markdown: () => Markdown } };
}

// The only server is this node, which the menu would show as ".". Inline styles are forbidden too.
const styles = new CSSStyleSheet();
styles.replaceSync(`
  body { margin: 0 }
  #docs .schemes-server-container { display: none }
  #docs .info { margin: 2rem 0 0 }
  @media (max-width: 40rem) {
    #docs .opblock-tag { flex-wrap: wrap; justify-content: space-between }
    #docs .opblock-tag > small { flex-basis: 100%; order: 1; padding: 0 }
  }
`);
document.adoptedStyleSheets = [styles];

const dark = matchMedia('(prefers-color-scheme: dark)');
const applyTheme = () => document.documentElement.classList.toggle('dark-mode', dark.matches);
dark.addEventListener('change', applyTheme);
applyTheme();

SwaggerUIBundle({ dom_id: '#docs', url: 'openapi.json', deepLinking: true, plugins: [plainMarkdown] });
