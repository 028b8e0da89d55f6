import * as fc from 'fast-check'
import { pack } from 'tar-stream'
import { expect, test } from 'vitest'
import { encodeHeader, headerBytes, type TarHeader } from '../../../protocol/tree/tar-header.ts'

/** Encodes a header with tar-stream, the library that earlier releases used to write images. */
async function expected({ type, name, linkname, mode, size, mtimeSeconds }: TarHeader): Promise<Buffer> {
  const tar = pack()
  const header = { type: type as 'file', name, linkname, mode, size, mtime: new Date(mtimeSeconds * 1000) }
  const pieces: Buffer[] = []
  tar.on('data', piece => pieces.push(piece as Buffer))
  tar.entry(header).on('error', () => undefined)
  await new Promise(resolve => setImmediate(resolve))
  tar.on('error', () => undefined).destroy()
  return Buffer.concat(pieces)
}

// Name lengths near the limits of tar's name and prefix fields, and near the points where a PAX record's length gains a
// digit.
const lengths = [1, 2, 44, 45, 53, 54, 55, 88, 89, 90, 91, 98, 99, 100, 101, 154, 155, 156, 255]
const component = fc
  .tuple(fc.constantFrom(...lengths), fc.constantFrom('a', 'a', 'a', 'a', 'a', 'é'))
  .map(([length, first]) => first.padEnd(length, 'x'))
const path = fc.array(component, { minLength: 1, maxLength: 4 }).map(names => names.join('/'))
const header: fc.Arbitrary<TarHeader> = fc
  .record({
    type: fc.constantFrom('file', 'directory', 'symlink'),
    name: path,
    linkname: path,
    mode: fc.constantFrom(0o600, 0o644, 0o755),
    size: fc.constantFrom(0, 1, 513, 8 ** 11 - 1, 8 ** 11, 2 ** 45 + 7),
    mtimeSeconds: fc.constantFrom(0, 1_612_325_107, 2 ** 31 - 1),
  })
  .map(({ type, name, linkname, size, ...rest }) => ({
    ...rest,
    type,
    name: type === 'directory' ? `${name}/` : name,
    linkname: type === 'symlink' ? linkname : '',
    size: type === 'file' ? size : 0,
  }))

test('encodes headers byte for byte like tar-stream', async () => {
  const long = (length: number): [TarHeader] => [
    { type: 'file', name: 'é'.padEnd(length, 'x'), linkname: '', mode: 0o644, size: 1, mtimeSeconds: 0 },
  ]
  await fc.assert(
    fc.property(header, async each => {
      const bytes = await expected(each)
      expect(encodeHeader(each).toString('latin1')).toBe(bytes.toString('latin1'))
      expect(headerBytes(each)).toBe(bytes.byteLength)
    }),
    { seed: 31, numRuns: 600, examples: [88, 89, 90, 91, 987, 988, 989, 990, 991, 992].map(long) },
  )
})
