// Shows what columns reveal, so that tests can check a purge. Compression hides it from a search
// of the raw bytes.
import { clueOf } from './column.ts';
import { readGroups, SECTION } from './format.ts';
import { Group } from './group.ts';
import { type ColumnsSource } from './question.ts';
import { decodeShape, ELEMENT, SHAPE } from './schema.ts';

export interface DecodedColumns {
  readonly versions: readonly number[];
  /** Every name, value, label and tenant id, whether or not a row refers to it. */
  readonly texts: readonly string[];
}

/** Checks every section. Throws `DamagedColumns`. */
export function decodeColumns(source: ColumnsSource): DecodedColumns {
  const versions: number[] = [];
  const texts: (readonly string[])[] = [];
  for (const stored of readGroups(source)) {
    for (let index = 0; index < stored.header.sectionCount; index++) stored.section(index);
    const group = new Group(stored);
    for (const row of group.all.list()) versions.push(group.versionOf(row));
    for (const [column, { key }] of group.schema().paths.entries()) {
      const values = group.column(column).values();
      if (key !== ELEMENT) texts.push([key]);
      texts.push(column === SHAPE ? values.flatMap((shape) => decodeShape(shape).lineFields) : values);
    }
  }
  return { versions, texts: texts.flat() };
}

/** True if a word filter has all the words of the text. With few words, that can be by chance. */
export function mayHaveWord(source: ColumnsSource, text: string): boolean {
  const clues = [clueOf([text])];
  return readGroups(source).some((stored) => {
    const group = new Group(stored);
    return group.mayHave(SECTION.schemaKeys, clues) || group.columnsWith(clues).length > 0;
  });
}
