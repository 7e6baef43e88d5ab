// Parses the rows of src/core/search/csv.ts, as the specification describes.
const FORMULA_ESCAPE = /(?<=^|[;\t\r\n])'/g;

/** Returns undefined if the row is malformed. Empty unquoted cells are undefined. */
export function parseCsvRow(text: string): (string | undefined)[] | undefined {
  const line = text.replace(/\r?\n$/, '');
  const cells: (string | undefined)[] = [];
  const cell = /(?:"((?:[^"]|"")*)"|([^",]*))(,|$)/y;
  for (let match = cell.exec(line); match !== null; match = cell.exec(line)) {
    const [, quoted, plain, comma] = match;
    cells.push(
      quoted?.replaceAll('""', '"').replace(FORMULA_ESCAPE, '') ?? (plain === '' ? undefined : plain),
    );
    if (comma === '') return cells;
  }
  return undefined;
}
