import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { parse } from 'yaml'

const DOCS = resolve(import.meta.dirname, '../../docs')

export interface DocumentedMetric {
  readonly type: string
  readonly labels: readonly string[]
  readonly help: string
}

/** Parses the table of metrics in docs/reference/metrics.md. */
export function documentedMetrics(): Map<string, DocumentedMetric> {
  const text = readFileSync(resolve(DOCS, 'reference/metrics.md'), 'utf8')
  const rows = text.matchAll(/^\| `([a-z_]+)` \| (gauge|counter) \| ?([^|]*?) ?\| (.+) \|$/gm)
  return new Map(
    [...rows].map(([, name, type, labels, help]) => [
      name!,
      { type: type!, labels: [...labels!.matchAll(/`(\w+)`/g)].map(([, label]) => label!), help: help! },
    ]),
  )
}

/** Returns every query expression in docs/grafana/fleetd.json, each with the name of its panel. */
export function dashboardExpressions(): { panel: string; expr: string }[] {
  const { panels } = JSON.parse(readFileSync(resolve(DOCS, 'grafana/fleetd.json'), 'utf8')) as {
    panels: { title: string; targets: { expr: string }[] }[]
  }
  return panels.flatMap(({ title, targets }) => targets.map(({ expr }) => ({ panel: title, expr })))
}

export const RULES_FILE = resolve(DOCS, '../packaging/debian/share/prometheus-rules.yml')

/** Returns the shipped alert rules, each with fleetd's metrics that it names. */
export function alertRules(): { alert: string; metrics: string[] }[] {
  const { groups } = parse(readFileSync(RULES_FILE, 'utf8')) as {
    groups: { rules: { alert: string; expr: string }[] }[]
  }
  return groups.flatMap(({ rules }) =>
    rules.map(({ alert, expr }) => ({ alert, metrics: expr.match(/\bfleet_\w+/g) ?? [] })),
  )
}
