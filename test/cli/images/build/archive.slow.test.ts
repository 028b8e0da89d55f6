import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { lacks } from '../../../support/needs.ts'
import { hashOf, listingOf, openAsTree, slotOf, workspace } from './support.ts'

const LONG = 'n'.repeat(200)
const APP = `mkdir -p src/app/bin src/app/empty src/app/keys src/app/${LONG}; cd src/app
seq 200000 > data; head -c 1000000 /dev/zero > zeros; echo run > bin/run; echo key > keys/key; echo é > ${LONG}/é
chmod 755 bin/run; chmod 600 keys/key; chmod 700 keys; : > nothing
ln data ${LONG}/hard; ln -s ../${LONG}/é bin/link; cd ..`

describe.skipIf(lacks('zip', 'xz', 'zstd', 'python3'))('archives (needs zip, xz, zstd and python3)', () => {
  test.each([
    'tar --format=gnu -cf ../release .',
    'tar --format=pax -czf ../release app',
    'tar -cJf ../release ./app',
    'tar -c app | xz -T2 --block-size=200000 > ../release',
    'tar -c app | split -b 500000 --filter="xz -1" > ../release',
    'tar -c app | zstd -q --long > ../release',
    'tar -c app | split -b 500000 --filter="zstd -q" > ../release',
    'zip -qry ../release.zip app; mv ../release.zip ../release',
    // Remove the symlink first: some builds of zip cannot store symlinks when they write to a pipe.
    'rm app/bin/link; zip -qr - app | cat > ../release',
    'zip -qry0 -fz ../release.zip app; mv ../release.zip ../release',
  ])('an archive created by "%s" builds the same image as its source directory', async command => {
    const dir = workspace(`${APP}; ${command}`)
    expect(await hashOf(await openAsTree(join(dir, 'release')))).toBe(await hashOf(await openAsTree(join(dir, 'src'))))
  })

  test.each(['tar --format=v7 -cf release a/b/c', 'zip -qD release.zip a/b/c; mv release.zip release'])(
    'adds the parent directories that "%s" omits',
    async command => {
      const dir = workspace(`mkdir -p a/b; touch a/b/c; ${command}`)
      expect(listingOf(await slotOf(await openAsTree(join(dir, 'release'))))).toEqual(['755 a', '755 a/b', '644 a/b/c'])
    },
  )

  test('unpacks a Windows zip with backslashes and no modes as world-readable files', async () => {
    const dir = workspace(`python3 -c "
import zipfile
with zipfile.ZipFile('release', 'w') as z:
    info = zipfile.ZipInfo('a' + chr(92) + 'b'); info.create_system = 0; z.writestr(info, 'x')"`)
    expect(listingOf(await slotOf(await openAsTree(join(dir, 'release'))))).toEqual(['755 a', '644 a/b'])
  })

  test('applies exclude patterns to archive entries and keeps the last duplicate entry', async () => {
    const dir = workspace(`echo old > a; echo map > a.map; ln a.map b; mkfifo pipe; tar cf release a a.map b pipe
      echo new > a; tar rf release a`)
    const slot = await slotOf(await openAsTree(join(dir, 'release'), { exclude: ['*.map', 'pipe'] }))
    expect(listingOf(slot)).toEqual(['644 a', '644 b'])
    expect(['a', 'b'].map(name => readFileSync(join(slot, name), 'utf8'))).toEqual(['new\n', 'map\n'])
  })

  test.each([
    ['tar -cPf release ../"$(basename "$PWD")"/f', /"\.\.\/.*\/f" points outside the archive/],
    ['tar -cPf release "$PWD/f"', /\/f" points outside the archive/],
    ['mkdir d; cd d; zip -q ../r.zip ../f; mv ../r.zip ../release', /"\.\.\/f" points outside the archive/],
    ['ln -s . link; tar -cf release link link/f', /"link\/f" has the parent path "link", which is not a directory/],
    ['tar -cf release -C / dev/null', /"dev\/null" is a device/],
    ['mkfifo p; tar -cf release p', /"p" is a named pipe/],
    ['ln f g; tar -cf release f g; tar --delete -f release f', /"g" is a hard link to "f"/],
    ['truncate -s 1M s; tar -S --format=pax -cf release s', /"s" is a sparse file/],
    ['truncate -s 1M s; tar -S --format=gnu -cf release s', /"s" is of a type that is not supported/],
    [`touch "$(printf 'caf\\351')"; tar -cf release caf*`, /"caf.": its name is not valid UTF-8/],
    ['zip -q -P word r.zip f; mv r.zip release', /"f" is encrypted/],
    ['printf BZh91AY > release; chmod +x release', /bzip2 is not supported/],
    ['gzip < f > release', /compressed with gzip but does not contain a tar archive/],
    ['tar -c f | head -c 1024 > release', /damaged or incomplete \(the end-of-archive marker is missing/],
  ])('rejects the archive created by "%s"', async (command, message) => {
    await expect(openAsTree(join(workspace(`echo x > f; ${command}`), 'release'))).rejects.toThrow(message)
  })

  const COMPRESSED = ['tar -cz f', 'tar -cJ f', 'tar -c f | zstd -q', 'zip -q - f']
  // Archives a file of random bytes. Random data is stored uncompressed, so only the checksum can detect corruption.
  const packed = (command: string): [string, Buffer] => {
    const file = join(workspace(`head -c 300000 /dev/urandom > f; ${command} > release`), 'release')
    return [file, readFileSync(file)]
  }

  test.each([...COMPRESSED, 'tar -c f'])('rejects a truncated archive from "%s"', async command => {
    const [file, bytes] = packed(command)
    for (const length of [600, 150_000, bytes.byteLength - 3]) {
      writeFileSync(file, bytes.subarray(0, length))
      await expect(openAsTree(file)).rejects.toThrow(/release": the archive is damaged or incomplete/)
    }
  })

  test.each(COMPRESSED)('detects a single flipped bit in an archive created by "%s"', async command => {
    const [file, bytes] = packed(command)
    bytes[150_000]! ^= 1
    writeFileSync(file, bytes)
    await expect(openAsTree(file)).rejects.toThrow(/damaged|fails its checksum/)
  })
})
