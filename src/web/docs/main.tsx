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

SwaggerUIBundle({ dom_id: '#docs', url: 'openapi.json', deepLinking: true, plugins: [plainMarkdown] });
