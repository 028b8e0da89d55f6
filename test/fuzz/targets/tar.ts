import { type Entry, entriesOf } from '../../../rollout/images/slot/entries.ts'
import { bufferReader } from '../../../rollout/images/slot/reader.ts'
import { tarHeader } from '../../support/tar-header.ts'
import { Broken, HOSTILE, type Target } from '../target.ts'

const padded = (text: string): Buffer => Buffer.concat([Buffer.from(text), Buffer.alloc(512 - text.length)])

/** Fuzzes the reader of tar archives, which hold the content of images of kind `tree`. */
export const tar: Target = {
  name: 'tar',
  maxBytes: 64 * 1024,
  refusals: ['refused'],
  seeds: () => [
    ...HOSTILE.filter(input => input.byteLength < 64 * 1024),
    Buffer.concat([
      tarHeader('5', '0', 'a/'),
      tarHeader('0', '00000000003\0', 'a/b'),
      padded('abc'),
      Buffer.alloc(1024),
    ]),
    Buffer.concat([tarHeader('x', '00000000014\0'), padded('12 path=abc\n'), tarHeader('0', '0')]),
    Buffer.concat([tarHeader('x', '00000000014\0'), padded('12 size=99\n\n'), tarHeader('0', '0')]),
    Buffer.concat([tarHeader('L', '00000000004\0'), padded('long'), tarHeader('2', '0')]),
    tarHeader('x', '77777777777\0'),
    tarHeader('0', '\x80\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff'),
    tarHeader('g', '0'),
  ],
  async run(input) {
    const entries: Entry[] = []
    for await (const entry of entriesOf(bufferReader(input), 'tar')) entries.push(entry)
    return entries
  },
  verify(entries: Entry[], input) {
    for (const entry of entries) {
      if (entry.path.split('/').some(part => ['', '.', '..'].includes(part))) throw new Broken('a path leaves the slot')
      if (entry.type === 'file' && entry.offset + entry.size > input.byteLength)
        throw new Broken('a file reaches past the end of the image')
    }
  },
}
