import { expect, test } from 'vitest'
import { lockReporter } from '../../../cli/hosts/dpkg-lock.ts'

test('reports every 30 s that dpkg is still locked, and ignores unrelated output from the host', () => {
  const said: string[] = []
  let now = 0
  const onLine = lockReporter(
    text => said.push(text),
    () => now,
  )
  onLine('a greeting from the login shell')
  for (; now <= 45_000; now += 1000) onLine("fleetctl-locked apt-get (pid 7) holds dpkg's lock")
  expect(said).toEqual([
    expect.stringMatching(/^apt-get \(pid 7\) holds dpkg's lock; waiting up to/),
    expect.stringMatching(/still waiting after 30/),
  ])
})
