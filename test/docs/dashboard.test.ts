import { expect, test } from 'vitest'
import { dashboardExpressions, documentedMetrics } from './metrics.ts'

/** The PromQL functions and keywords that dashboard expressions may use. */
const FUNCTIONS = ['sum', 'max', 'count', 'by', 'rate']

test('the dashboard uses only documented metrics and labels', () => {
  const metrics = documentedMetrics()
  const expressions = dashboardExpressions()
  expect(expressions.length).toBeGreaterThan(10)
  for (const { panel, expr } of expressions) {
    const words = [...expr.replaceAll(/\{job="\$job"\}|\[5m\]/g, '').matchAll(/[A-Za-z_]\w*/g)].map(([word]) => word)
    const named = words.filter(word => metrics.has(word))
    expect(named.length, `${panel}: ${expr}`).toBeGreaterThan(0)
    const labels = named.flatMap(name => metrics.get(name)!.labels)
    const unknown = words.filter(word => ![...named, ...labels, ...FUNCTIONS].includes(word))
    expect(unknown, `${panel}: ${expr}`).toEqual([])
    // Counters need rate(), and gauges must not use it.
    for (const name of named)
      expect(expr.includes(`rate(${name}{`), `${panel}: ${expr}`).toBe(metrics.get(name)!.type === 'counter')
  }
})
