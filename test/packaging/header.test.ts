import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { DAEMON_HEADER } from '../../build.mjs'
import { lacks } from '../support/needs.ts'

const dir = realpathSync(mkdtempSync(join(tmpdir(), 'fleetd header ')))
afterAll(() => rmSync(dir, { recursive: true }))

const REPORT = `console.log(JSON.stringify({
  pid: process.pid, flags: process.execArgv, args: process.argv.slice(2), arenas: process.env.MALLOC_ARENA_MAX }))`
for (const name of ['plain', 'bundled']) {
  mkdirSync(join(dir, name))
  writeFileSync(join(dir, name, 'fleetd.js'), `${DAEMON_HEADER}\n${REPORT}`, { mode: 0o755 })
}
writeFileSync(join(dir, 'bundled/node'), '#!/bin/sh\necho own node', { mode: 0o755 })
symlinkSync('bundled/fleetd.js', join(dir, 'link'))

const hasBusyBox = !lacks('busybox')

const env = { PATH: `${dirname(process.execPath)}:/usr/bin:/bin` }
const run = ([program, ...args]: string[], cwd = dir) => spawnSync(program!, args, { cwd, env, encoding: 'utf8' })

test.each([
  ['directly', []],
  ["by pnpm's shim", ['/bin/sh']],
  ...(hasBusyBox ? [['by BusyBox', ['busybox', 'sh']] as [string, string[]]] : []),
])('when started %s, the daemon script execs Node with the same arguments plus memory-saving flags', (_how, shell) => {
  const args = ['--name', 'a b', '', '$HOME', '*']
  const { pid, stdout, stderr } = run([...shell, join(dir, 'plain/fleetd.js'), ...args])
  expect(stderr).toBe('')
  expect(JSON.parse(stdout)).toEqual({ pid, args, arenas: '1', flags: expect.arrayContaining(['--no-memory-reducer']) })
})

test('the daemon prefers the bundled Node, even when started through a symlink', () => {
  expect(run([join(dir, 'link')]).stdout).toBe('own node\n')
  expect(run(['sh', 'fleetd.js'], join(dir, 'bundled')).stdout).toBe('own node\n')
})

test('the daemon script also runs when passed directly to node', () => {
  expect(JSON.parse(run([process.execPath, join(dir, 'link'), 'x']).stdout)).toEqual(
    expect.objectContaining({ flags: [], args: ['x'] }),
  )
})
