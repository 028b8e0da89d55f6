import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { alertRules, documentedMetrics, RULES_FILE } from '../docs/metrics.ts'
import { FLEETD } from '../support/daemons.ts'
import { lacks } from '../support/needs.ts'

const TESTS = join(import.meta.dirname, 'prometheus-rules.test.yml')

test.skipIf(lacks('promtool'))('the alert rules pass their unit tests in promtool', () => {
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', TESTS], { encoding: 'utf8' })
  expect(status, stdout + stderr).toBe(0)
})

test('each alert rule has a unit test, and names only documented metrics', () => {
  const [tests, documented] = [readFileSync(TESTS, 'utf8'), documentedMetrics()]
  expect(alertRules().length).toBeGreaterThan(10)
  for (const { alert, metrics } of alertRules()) {
    expect(tests).toContain(`alertname: ${alert}\n`)
    expect(metrics.filter(name => !documented.has(name))).toEqual([])
  }
})

test('the build holds the alert rules, among the files for /usr/share/fleetd', () => {
  expect(readFileSync(join(dirname(FLEETD), 'system/share/prometheus-rules.yml'))).toEqual(readFileSync(RULES_FILE))
})
