// RFC 4180 rows that are safe to open in a spreadsheet.
//
// Spreadsheets evaluate cells that start like a formula. Depending on the locale they split rows at
// semicolons or tabs and ignore our quotes, so a cell can also start in the middle of a value. An
// apostrophe is inserted at every such position, and removed again when the row is parsed.

const FORMULA_START = /^(?=[\t\r])|(?<=^|[;\t\r\n])(?='|[ "]*[=+\-@])/g;
const FORMULA_ESCAPE = /(?<=^|[;\t\r\n])'/g;

/**
 * Strings are always quoted. This distinguishes an empty string from a missing value, and readers
 * that detect the dialect from the first rows, such as DuckDB, always see the quote character.
 */
export function formatCsvRow(cells: readonly (string | number | undefined)[]): string {
  const formatted = cells.map((value) =>
    typeof value === 'string'
      ? `"${value.replace(FORMULA_START, "'").replaceAll('"', '""')}"`
      : (value ?? ''),
  );
  return `${formatted.join(',')}\r\n`;
}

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
