// Renders a guide as a page that nodes serve, for readers who have no copy of the documentation.
// Supports the Markdown of that guide: headings, paragraphs, flat lists, fenced code and tables.
// Links to other guides become text, because a node serves none. It does serve the verifier.

const escapeHtml = (text) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');

export function renderGuide(markdown) {
  const [, title] = /^# (.*)/.exec(markdown);
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8" />
<meta name="viewport" content="width=device-width, initial-scale=1" />
<title>${escapeHtml(title)}</title>
<link rel="icon" href="console.svg" />
<link rel="stylesheet" href="console.css" />
<main class="guide">
${blocks(markdown.split('\n'))}
</main>
</html>
`;
}

/** Consumes the lines. */
function blocks(lines) {
  function takeWhile(belongs) {
    const end = lines.findIndex((line) => !belongs(line));
    return lines.splice(0, end < 0 ? lines.length : end);
  }
  function listItem() {
    const item = [lines.shift(), ...takeWhile((line) => line === '' || line.startsWith('  '))];
    return `<li>${blocks(item.map((line) => line.slice(2)))}</li>`;
  }
  function block() {
    const level = /^(#+) /.exec(lines[0])?.[1].length;
    if (level) return `<h${level}>${inline(lines.shift().slice(level + 1))}</h${level}>`;
    if (lines[0].startsWith('|')) return table(takeWhile((line) => line.startsWith('|')));
    if (lines[0].startsWith('```')) {
      lines.shift();
      const code = takeWhile((line) => line !== '```');
      lines.shift();
      return `<pre>${escapeHtml(code.join('\n'))}</pre>`;
    }
    const items = [];
    while (lines[0]?.startsWith('- ')) items.push(listItem());
    if (items.length > 0) return `<ul>${items.join('\n')}</ul>`;
    return `<p>${inline(takeWhile((line) => line !== '').join(' '))}</p>`;
  }
  const html = [];
  while (lines.length > 0) {
    if (lines[0] === '') lines.shift();
    else html.push(block());
  }
  return html.join('\n');
}

function table([head, , ...body]) {
  const cellsOf = (line) => line.split('|').slice(1, -1);
  const row = (line, tag) =>
    `<tr>${cellsOf(line)
      .map((cell) => `<${tag}>${inline(cell.trim())}</${tag}>`)
      .join('')}</tr>`;
  return `<table>${row(head, 'th')}${body.map((line) => row(line, 'td')).join('')}</table>`;
}

const inline = (text) => spans(escapeHtml(text));

function spans(text) {
  return text.replace(
    /`([^`]+)`|\*\*([^*]+)\*\*|\[([^[\]]+)\]\(([^()[\]"]+)\)/g,
    (_, code, strong, label, target) => {
      if (code) return `<code>${code}</code>`;
      if (strong) return `<strong>${spans(strong)}</strong>`;
      if (target === 'verifier.md') return `<a href="verifier.html">${label}</a>`;
      return target.startsWith('https://') ? `<a href="${target}" rel="noreferrer">${label}</a>` : label;
    },
  );
}
