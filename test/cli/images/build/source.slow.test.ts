import { createServer } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { openSource } from '../../../../cli/images/build/index.ts'
import { ability, lacks } from '../../../support/needs.ts'
import { hashOf, listingOf, openAsTree, sh, signal, slotOf, workspace } from './support.ts'

const ORDINARY = `mkdir -p a/b a.b empty ${'long/'.repeat(60)}; echo 1 > a/b/c; echo 2 > a-b; echo 3 > é; : > zero
seq 100000 > a.b/big; echo 'exit 0' > run; chmod 775 run; chmod 444 a-b; ln a-b hard; ln -s ../run a/link`

test('packs a tree with ordinary file modes to the same bytes as earlier fleetctl versions', async () => {
  const content = await openAsTree(workspace(ORDINARY))
  expect(await hashOf(content)).toBe('abc3f6d422fd1373b1e4e5a5ea9926a9530a827f399051235b5b8edd32bc1ad7')
  expect(content.warnings).toEqual([])
})

test.each([0o000, 0o077])(
  'unpacking under umask %o keeps private files private and makes other files world-readable',
  async umask => {
    const content = await openAsTree(
      workspace(`mkdir keys open; touch key group tool open/page keys/inner
      chmod 600 key; chmod 640 group; chmod 750 tool keys; chmod 666 open/page`),
    )
    const before = process.umask(umask)
    const slot = await slotOf(content).finally(() => process.umask(before))
    expect(listingOf(slot)).toEqual([
      '600 group',
      '600 key',
      '700 keys',
      '644 keys/inner',
      '755 open',
      '644 open/page',
      '700 tool',
    ])
  },
)

test('include patterns override exclude patterns, even inside an excluded directory', async () => {
  const dir = workspace(`mkdir -p .git cache/keep cache/drop lib/build build; mkfifo cache/pipe
    touch .git/HEAD cache/keep/a cache/drop/b lib/a.map lib/A.MAP lib/main.map lib/build/c build/d ...`)
  const content = await openAsTree(dir, {
    exclude: ['.git', 'cache/', '*.map', './build'],
    include: ['cache/keep', 'main.map'],
  })
  expect(listingOf(await slotOf(content)).map(line => line.slice(4))).toEqual(
    '... cache cache/keep cache/keep/a lib lib/A.MAP lib/build lib/build/c lib/main.map'.split(' '),
  )
})

test.each([
  ['a named pipe', 'mkfifo pipe', /\/pipe": it is a named pipe/],
  ['a name that is not UTF-8', `touch "$(printf 'caf\\351')"`, /caf.": its name is not valid UTF-8/],
  ['a link to such a name', `ln -s "$(printf '\\351')" link`, /\/link": it is a link whose target/],
])('rejects %s and reports its path', async (_, script, message) => {
  await expect(openAsTree(workspace(script))).rejects.toThrow(message)
})

test('rejects a socket and reports its path', async () => {
  const dir = workspace()
  const server = createServer()
  onTestFinished(() => void server.close())
  await new Promise<void>(done => server.listen(join(dir, 'app.sock'), done))
  await expect(openAsTree(dir)).rejects.toThrow(/app\.sock": it is a socket/)
})

test.each(['secret', 'locked'])('reports the unreadable path %s', async name => {
  const dir = workspace(`chmod 755 .; mkdir locked; echo x > secret; chmod 0 ${name}`)
  // Drop root privileges, because root can read a file regardless of its mode.
  const isRoot = process.geteuid!() === 0
  if (isRoot) process.seteuid!(65534)
  try {
    await expect(openAsTree(dir).then(hashOf)).rejects.toThrow(`${name}": permission denied; make it readable`)
  } finally {
    if (isRoot) process.seteuid!(0)
    sh(dir, `chmod 700 ${name}`)
  }
})

test.each([
  ['echo two > lib/a', /lib\/a" changed while/],
  ['echo longer > lib/a', /lib\/a" changed while/],
  [': > lib/a', /lib\/a" changed while/],
  ['rm lib/a', /lib\/a" was removed while/],
  ['touch lib/b', /lib\/b" was added while/],
])('fails and reports the changed path when "%s" runs during a build', async (change, message) => {
  const dir = workspace('mkdir lib; echo one > lib/a; touch -d 2020-01-01 lib/a')
  const content = await openAsTree(dir)
  await hashOf(content)
  sh(dir, change)
  await expect(hashOf(content)).rejects.toThrow(message)
})

test('warns about setuid bits and non-portable paths, and names at most five files per warning', async () => {
  const dir = workspace(`for n in $(seq 10 59); do touch s$n; chmod 4755 s$n; done
    touch g; chmod 2755 g; ln -s "$PWD/g" inside; ln -s /etc/hosts outside
    printf '#!%s/venv/bin/python\\n' "$PWD" > pip; printf '#!/bin/sh\\n' > fine; chmod +x pip fine`)
  expect([...(await openAsTree(dir)).warnings].sort()).toEqual([
    '"g": an image does not keep the setgid bit',
    expect.stringMatching(/^"inside": an absolute symbolic link into the source directory/),
    expect.stringMatching(/^"pip": the #! line names an interpreter in the source directory/),
    '"s10", "s11", "s12", "s13", "s14" and 45 more: an image does not keep the setuid bit',
  ])
})

const SETCAP = ability(
  'the right to set file capabilities',
  `file=$(mktemp); trap 'rm "$file"' EXIT; setcap cap_net_raw+ep "$file"`,
)

test.skipIf(lacks('root', SETCAP))(
  'warns about file capabilities in a directory, file or tar (needs root and setcap)',
  async () => {
    const dir = workspace(`mkdir app; cp /bin/true app/ping; cp /bin/true app/plain; setcap cap_net_raw+ep app/ping
      tar --xattrs -cf app.tar -C app .`)
    for (const source of ['app', 'app/ping', 'app.tar'])
      expect((await openAsTree(join(dir, source))).warnings).toEqual([
        expect.stringMatching(/^"(\.\/)?ping": an image does not keep file capabilities/),
      ])
    // If getcap fails, the build uses tar to detect file capabilities.
    sh(dir, 'ln -s /bin/false getcap')
    const { PATH } = process.env
    process.env.PATH = `${dir}:${PATH}`
    onTestFinished(() => void Object.assign(process.env, { PATH }))
    expect((await openAsTree(join(dir, 'app'))).warnings).toEqual([expect.stringMatching(/^"ping": an image does/)])
  },
)

test.skipIf(lacks('python3', 'zip')).each(['app', 'app.tgz', 'pax.tar', 'app.zip'])(
  'Python bytecode from %s stays valid after unpacking (needs python3 and zip)',
  async source => {
    const dir = workspace(`mkdir -p app/pkg; cd app; echo 'X = 1' > pkg/mod.py; echo 'import pkg.mod' > top.py
      touch -d '2021-02-03 04:05:07.9' top.py pkg/mod.py; python3 -m compileall -q --invalidation-mode timestamp .
      echo 'Y = 2' > plain.py; touch -d 2021-01-01 plain.py
      tar czf ../app.tgz .; python3 -m tarfile -c ../pax.tar .; zip -qr ../app.zip .`)
    const content = await openAsTree(join(dir, source))
    expect(content.warnings).toEqual([])
    const slot = await slotOf(content)
    const trace = sh(slot, "python3 -v -c 'import top' 2>&1")
    expect(trace).toMatch(/top\.\S+\.pyc matches/)
    expect(trace).toMatch(/mod\.\S+\.pyc matches/)
    expect(sh(slot, 'find . -name plain.py -mmin -10')).toBe('./plain.py\n')
  },
)

test.skipIf(lacks('python3'))(
  'warns about stale bytecode and ignores mtimes for hash-based bytecode (needs python3)',
  async () => {
    const dir = workspace(`mkdir stale hashed; echo 'X = 1' | tee stale/a.py > hashed/a.py
    python3 -m compileall -q --invalidation-mode timestamp stale; touch -d 2020-01-01 stale/a.py
    python3 -m compileall -q --invalidation-mode checked-hash hashed`)
    expect((await openAsTree(join(dir, 'stale'))).warnings).toEqual([expect.stringContaining('does not match')])
    const before = await hashOf(await openAsTree(join(dir, 'hashed')))
    sh(dir, 'touch -d 2020-01-01 hashed/a.py')
    expect(await hashOf(await openAsTree(join(dir, 'hashed')))).toBe(before)
  },
)

test('packs a single binary into a directory image as an executable, even if it lacks the execute bit', async () => {
  const dir = workspace('cat /bin/true > tool; ln -s tool alias; echo notes > notes.txt')
  expect(listingOf(await slotOf(await openAsTree(join(dir, 'tool'))))).toEqual(['755 tool'])
  expect(listingOf(await slotOf(await openAsTree(join(dir, 'alias'))))).toEqual(['755 alias'])
  await expect(openAsTree(join(dir, 'notes.txt'))).rejects.toThrow(/neither an archive .* nor an executable/)
})

test('builds a single file as an image of kind "file" by default, and warns that its mode is lost', async () => {
  const dir = workspace('cp /bin/true tool; chmod 700 tool; tar cf tool.tar tool')
  expect(await openSource(join(dir, 'tool.tar'), {}, signal)).toMatchObject({ kind: 'file', warnings: [] })
  expect((await openSource(join(dir, 'tool'), {}, signal)).warnings).toEqual([
    expect.stringContaining('--kind tree'),
    expect.stringContaining('readable by every user'),
  ])
})
