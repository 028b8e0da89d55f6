import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import tar from 'tar-stream'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { dataOf, deployScript, processesOf, RARELY, sh, snapshotsOf, succeeds, takeSnapshot } from './support.ts'

const ODD_FILES = String.raw`
mkdir -p tree/empty tree/shared; cd tree
echo text > plain; ln plain hard; ln -s plain relative; ln -s /etc/shadow outside; ln -s "$(printf 'caf\xe9')" latin
echo bytes > "$(printf 'caf\xe9')"; echo line > "$(printf 'two\nlines')"; mkfifo pipe
truncate -s 64M sparse; echo middle | dd of=sparse bs=1M seek=32 conv=notrunc status=none
head -c 1M /dev/zero > zeros
echo mine > owned; chown 1234:5678 owned; chown -h 1234:5678 relative; chmod 4750 owned; chmod 3775 shared; chmod 0 empty
setfattr -n user.note -v kept plain; setfacl -m u:4321:r zeros
touch -h -d '2001-02-03 04:05:06.123456789' plain relative latin sparse empty shared .`

const DESCRIBE = String.raw`cd "$1"
find . -printf '%p %y %m %U:%G %T@ %n %l\n' | LC_ALL=C sort | cat -v
find . -type f -printf '%p %s\n' -exec sh -c 'cksum < "$0"' {} \; | paste - - | grep -av lines | LC_ALL=C sort | cat -v
getfattr -d plain; getfacl -n zeros
echo "holes: $(( $(stat -c %b sparse) < 1024 )) $(( $(stat -c %b zeros) < 1024 ))"`

type Member = tar.Headers & { readonly text?: string }

describe.skipIf(lacks('root', 'restic', 'setfacl', 'setfattr'))('restores and tars', () => {
  let box: Sandbox
  let host: Daemon
  beforeAll(async () => {
    box = await sandbox()
    ;[host] = await webFleet(box, 1)
    expectExit(await deployScript(box, host, 'files', 'echo started >> starts', { host: 'n0', data: RARELY }), 0)
  })
  afterAll(() => box.close())

  const inData = (...below: string[]) => dataOf(host, 'files', ...below)

  async function tarWith(name: string, members: readonly Member[]): Promise<string> {
    const pack = tar.pack()
    for (const { text = '', ...header } of members) pack.entry(header, text)
    pack.finalize()
    const pieces: Buffer[] = []
    for await (const piece of pack) pieces.push(piece)
    writeFileSync(join(box.dir, name), Buffer.concat(pieces))
    return join(box.dir, name)
  }

  test('owners, modes, times, links, holes and names that are not UTF-8 come back from a snapshot and a tar', async () => {
    await sh(`cd "$1"; ${ODD_FILES}`, inData())
    const before = await sh(DESCRIBE, inData('tree'))
    expect(before).toContain('holes: 1 0')
    const [id, file] = [await takeSnapshot(host, 'files'), join(box.dir, 'files.tar')]
    await succeeds(host, 'data', 'export', 'files', file)
    expect(statSync(file).size).toBeLessThan(2 << 20)

    for (const command of [
      ['restore', 'files', id],
      ['import', 'files', file],
    ]) {
      await sh('rm -rf "$1/tree"; echo > "$1/later"', inData())
      await succeeds(host, 'data', ...command)
      expect(await sh(DESCRIBE, inData('tree'))).toBe(before)
      expect(existsSync(inData('later'))).toBe(false)
    }
    await sh('rm -rf "$1/tree"', inData())
  })

  test("a tar from another user's directory gives the app files that it can write", async () => {
    const file = await tarWith('mine.tar', [{ name: 'starts', text: 'imported\n', uid: 1000, gid: 1000, mode: 0o600 }])
    await succeeds(host, 'data', 'import', 'files', file)
    expect(readFileSync(inData('starts'), 'utf8')).toBe('imported\nstarted\n')
  })

  test("an imported tar cannot write outside the app's data, or bring a device", async () => {
    const outside = join(box.dir, 'outside')
    mkdirSync(outside)
    writeFileSync(join(outside, 'victim'), 'untouched')
    const up = `${'../'.repeat(12)}${outside}`
    const attempts: Member[][] = [
      [{ name: `${up}/victim`, text: 'x' }],
      [{ name: `${outside}/victim`, text: 'x' }],
      ...[outside, up].flatMap((linkname): Member[][] => [
        [
          { name: 'way', type: 'symlink', linkname },
          { name: 'way/victim', text: 'x' },
        ],
        [
          { name: 'file', type: 'symlink', linkname: `${linkname}/victim` },
          { name: 'file', text: 'x' },
        ],
        [{ name: 'hard', type: 'link', linkname: `${linkname}/victim` }],
      ]),
      [
        { name: 'disk', type: 'block-device', devmajor: 8, devminor: 0 },
        { name: 'kept', text: 'x' },
      ],
    ]
    for (const [at, members] of attempts.entries()) {
      await host.ctl('data', 'import', 'files', await tarWith(`${at}.tar`, members))
      expect(readdirSync(outside), JSON.stringify(members)).toEqual(['victim'])
      expect([readFileSync(join(outside, 'victim'), 'utf8'), statSync(join(outside, 'victim')).nlink]).toEqual([
        'untouched',
        1,
      ])
    }
    expect(readdirSync(inData()).sort()).toEqual(['kept', 'starts'])
  })

  test('a tar that is empty, cut short or no tar is refused while the app keeps running', async () => {
    const whole = readFileSync(
      await tarWith('whole.tar', [
        { name: 'a', text: 'a' },
        { name: 'b', text: 'b' },
      ]),
    )
    const [pids, count] = [processesOf(host, 'files'), (await snapshotsOf(host, 'files')).length]
    const cases: [Buffer, RegExp][] = [
      [Buffer.alloc(0), /the tar is empty/],
      [Buffer.alloc(10240), /the tar holds no files/],
      [whole.subarray(0, 1024), /the tar is cut short/],
      [Buffer.from('-- a dump\n'.repeat(200)), /does not look like a tar archive/],
    ]
    for (const [bytes, message] of cases) {
      writeFileSync(join(box.dir, 'bad.tar'), bytes)
      expect((await host.ctl('data', 'import', 'files', join(box.dir, 'bad.tar'))).stderr).toMatch(message)
    }
    expect([processesOf(host, 'files'), (await snapshotsOf(host, 'files')).length]).toEqual([pids, count])
  })

  test('no command deletes the last snapshot without a flag that says so', async () => {
    const ids = (await snapshotsOf(host, 'files')).map(({ id }) => id)
    await succeeds(host, 'data', 'delete', 'files', ids[0]!)
    await succeeds(host, 'undeploy', 'files', '--purge')
    expect((await snapshotsOf(host, 'files')).map(({ id }) => id)).toEqual(ids.slice(1))
    const refused = await host.ctl('data', 'delete', 'files', '--all')
    expectExit(refused, 5)
    expect(refused.stderr).toContain('add --allow-data-loss')
    await succeeds(host, 'data', 'delete', 'files', '--all', '--allow-data-loss')
    await expect.poll(() => readdirSync(join(host.dir, 'snapshots'))).toEqual([])
  })
})
