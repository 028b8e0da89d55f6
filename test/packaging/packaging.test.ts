import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { createProgram, TREE } from '../../cli/program.ts'
import { violations } from '../../packaging/licences.ts'
import { fleetctl, fleetd } from '../../packaging/man.ts'
import { FLEETD } from '../support/daemons.ts'
import { ability, lacks } from '../support/needs.ts'

const DEBIAN = resolve(import.meta.dirname, '../../packaging/debian')

test('reports disallowed licences and accepts an OR expression with one allowed licence', () => {
  const part = (licence: string | undefined, dev = false) => ({
    path: 'node_modules/it',
    version: '1.0.0',
    licence,
    dev,
  })
  expect(violations([part('MIT'), part('(GPL-3.0 OR MIT)'), part('MPL-2.0', true)])).toEqual([])
  const bad = [part('GPL-3.0'), part('MIT AND GPL-3.0'), part('MPL-2.0'), part('SEE LICENSE IN X'), part(undefined)]
  expect(violations(bad)).toHaveLength(bad.length)
  expect(violations([part('AGPL-3.0-only')])[0]).toMatch(/^it 1\.0\.0 has the licence AGPL-3\.0-only/)
})

test('the man page of fleetctl has every command and flag that --help has', () => {
  const page = fleetctl().replaceAll('\\-', '-').replaceAll('\\(aq', "'")
  const program = createProgram(
    '',
    TREE.groups.map(({ name }) => name),
    async () => undefined,
  )
  const leaves = program.commands.flatMap(command => (command.commands.length > 0 ? command.commands : [command]))
  expect(leaves.length).toBeGreaterThan(40)
  for (const command of leaves) {
    expect(page, command.name()).toContain(command.description())
    for (const { flags } of command.options) expect(page, command.name()).toContain(`.B ${flags}\n`)
  }
})

test.skipIf(lacks(ability('groff with the man macros', 'groff -man -Tutf8 </dev/null')))(
  'groff renders the man pages without warnings',
  () => {
    for (const page of [fleetctl(), fleetd()]) {
      const { status, stderr } = spawnSync('groff', ['-ww', '-man', '-Tutf8', '-z'], { input: page, encoding: 'utf8' })
      expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
    }
  },
)

const OFFLINE_ANALYSIS = ability('systemd-analyze 250 or later', 'systemd-analyze --help | grep -q -e --offline')

test.skipIf(lacks(OFFLINE_ANALYSIS))("hardening brings the unit's systemd-analyze exposure score below 3", () => {
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-unit-'))
  const exposure = (unit: string): number => {
    writeFileSync(join(dir, 'fleetd.service'), unit)
    const { stdout } = spawnSync('systemd-analyze', [
      'security',
      '--offline=true',
      '--no-pager',
      join(dir, 'fleetd.service'),
    ])
    return Number(/Overall exposure level for fleetd\.service: ([\d.]+)/.exec(String(stdout))?.[1])
  }
  try {
    const unit = readFileSync(join(DEBIAN, 'fleetd.service'), 'utf8')
    expect(exposure(unit)).toBeLessThan(3)
    expect(exposure(unit.replaceAll(/^(Protect|Restrict|SystemCall|Capability|NoNew).*$/gm, ''))).toBeGreaterThan(3)
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
})

test('the daemon bundle is pure ASCII, so V8 stores its source at one byte per character', () => {
  expect(readFileSync(FLEETD, 'utf8').match(/.{0,40}\P{ASCII}/u)?.[0]).toBeUndefined()
})

test('the release script refuses a Node without a start-up snapshot', () => {
  const bin = mkdtempSync(join(tmpdir(), 'fleetd-release-'))
  onTestFinished(() => rmSync(bin, { recursive: true }))
  for (const tool of ['node', 'git', 'dpkg-deb', 'podman'])
    writeFileSync(join(bin, tool), '#!/bin/sh\necho false\n', { mode: 0o755 })
  const env = { PATH: `${bin}:${process.env.PATH}` }
  const { status, stderr } = spawnSync(join(DEBIAN, '../release'), { env, encoding: 'utf8' })
  expect([status, stderr]).toEqual([1, expect.stringContaining('this Node has no start-up snapshot')])
})
