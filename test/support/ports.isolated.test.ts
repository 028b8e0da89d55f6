import { expect, test, vi } from 'vitest'

test('test files never get the same port, even before they listen on it', async () => {
  const ports: number[] = []
  for (let file = 0; file < 2; file++) {
    vi.resetModules()
    const { freePort } = await import('./ports.ts')
    ports.push(...(await Promise.all(Array.from({ length: 300 }, freePort))))
  }
  expect(new Set(ports).size).toBe(600)
})
