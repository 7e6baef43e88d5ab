// Removes rows from columns, for a purge, without reading or parsing any payload. It copies the
// remaining rows into new groups, so no value, name, time or filter bit of the others survives.
import { PAGE_CHARS } from '../dictionary.ts';
import { encodeFile, readGroups, type EncodedGroup } from '../format.ts';
import { LookupKey } from './distinct-values.ts';
import { GroupWriter } from './group-writer.ts';
import { Group } from '../group.ts';
import { type Checkpoint, type ColumnsSource } from '../question.ts';
import { BUILT_IN_COLUMNS, decodeShape, encodeShape, SHAPE, TENANT, TEXT } from '../schema.ts';

const REMOVED = -1;

/** Throws `DamagedColumns`. */
export function filterColumns(
  source: ColumnsSource,
  newSeed: number,
  keeps: (version: number) => boolean,
  checkpoint: Checkpoint = () => undefined,
): Uint8Array {
  const groups: EncodedGroup[] = [];
  for (const stored of readGroups(source)) {
    const writer = copyGroup(new Group(stored, checkpoint), keeps);
    if (writer.rowCount > 0) groups.push(writer.encode(PAGE_CHARS, checkpoint));
  }
  return encodeFile(newSeed, groups);
}

function copyGroup(group: Group, keeps: (version: number) => boolean): GroupWriter {
  const writer = new GroupWriter(new LookupKey());
  const { paths } = group.schema();
  const newColumns = paths.map((_, column) => (column < BUILT_IN_COLUMNS ? column : REMOVED));

  /** Creates the columns that the shape needs. It lists each after its parent. */
  function copyShape(encoded: string): string {
    const { columns, lineFields } = decodeShape(encoded);
    for (const column of columns) {
      const path = paths[column]!;
      if (newColumns[column] === REMOVED)
        newColumns[column] = writer.addColumn({ ...path, parent: newColumns[path.parent]! });
    }
    return encodeShape({ columns: columns.map((column) => newColumns[column]!), lineFields });
  }

  const tenants = group.column(TENANT).values();
  const tenantCodes = group.column(TENANT).entries().codes;
  const shapes = group.column(SHAPE).values();
  const shapeCodes = group.column(SHAPE).entries().codes;
  const newShapes = new Array<string | undefined>(shapes.length);
  const newRows = new Int32Array(group.header.rowCount).fill(REMOVED);
  for (let row = 0; row < newRows.length; row++) {
    const version = group.versionOf(row);
    if (!keeps(version)) continue;
    newRows[row] = writer.addRow({
      version,
      tenantId: tenants[tenantCodes[row]!]!,
      shape: (newShapes[shapeCodes[row]!] ??= copyShape(shapes[shapeCodes[row]!]!)),
      logTime: group.times('logTimes')[row]!,
      detectedTime: group.times('detectedTimes')[row]!,
    });
  }

  for (let column = TEXT; column < paths.length; column++) {
    const values = group.column(column).values();
    const { rows, codes } = group.column(column).entries();
    for (let i = 0; i < rows.length; i++) {
      const row = newRows[rows[i]!]!;
      if (row !== REMOVED) writer.addValue(newColumns[column]!, row, values[codes[i]!]!);
    }
  }
  return writer;
}
