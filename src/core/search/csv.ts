// RFC 4180 rows that are safe to open in a spreadsheet.
//
// Spreadsheets evaluate cells that start like a formula. Depending on the locale they split rows at
// semicolons or tabs and ignore our quotes, so a cell can also start in the middle of a value. An
// apostrophe is inserted at every such position.

/**
 * The column names, in every export, for the time that an event states and the time at which it was
 * logged.
 */
export const CSV_TIMES = { event: 'eventTime', log: 'logTime' } as const;

const FORMULA_START = /^(?=[\t\r])|(?<=^|[;\t\r\n])(?='|[ "]*[=+\-@])/g;

/**
 * Formats a row. Strings are always quoted. This distinguishes an empty string from a missing
 * value, and readers that detect the dialect from the first rows, such as DuckDB, always see the
 * quote character.
 */
export function formatCsvRow(cells: readonly (string | number | undefined)[]): string {
  const formatted = cells.map((value) =>
    typeof value === 'string'
      ? `"${value.replace(FORMULA_START, "'").replaceAll('"', '""')}"`
      : (value ?? ''),
  );
  return `${formatted.join(',')}\r\n`;
}
