import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { createMdnsLimiter } from '../../../../daemon/network/mdns/mdns.ts'
import { type NodeId, seededRandom } from '../../../../protocol/index.ts'
import { ability, lacks } from '../../../support/needs.ts'
import { bundleScript } from '../../../support/script.ts'

// The test runs in a network namespace that has only a loopback interface, so that no packet reaches the LAN.
const ON_LOOPBACK = 'ip link set lo up && ip link set lo multicast on && ip route add 224.0.0.0/4 dev lo'
const UNSHARE = ability('user and network namespaces', `unshare -rn sh -c '${ON_LOOPBACK}'`)

test.skipIf(lacks(UNSHARE))('mDNS discovers only nodes of the same fleet', async () => {
  const script = await bundleScript(fileURLToPath(new URL('./child.ts', import.meta.url)))
  const command = `${ON_LOOPBACK} && exec "${process.execPath}" "${script}"`
  const output = await new Promise<string>((resolve, reject) => {
    execFile('unshare', ['-rn', 'sh', '-c', command], { timeout: 25_000 }, (error, stdout, stderr) =>
      error === null ? resolve(stdout) : reject(new Error(`${error.message}\n${stderr}`)),
    )
  })
  const { names, found, early } = JSON.parse(output) as { names: string[]; found: string[][]; early: string[] }
  const [a, b, , late] = names as [string, string, string, string]
  expect(early).toEqual([])
  expect(found[0]?.filter(name => name !== late)).toEqual([b])
  expect(found[1]?.filter(name => name !== late)).toEqual([a])
  expect(found[2]).toEqual([])
  expect(new Set(found[3])).toEqual(new Set([a, b]))
})

test('limits mDNS traffic on a large LAN but still answers a new host', () => {
  const random = seededRandom(1)
  const heard = (hosts: number): { questions: number; answers: number } => {
    let linked = false
    const manners = createMdnsLimiter(random.float, () => linked)
    for (let index = 0; index < hosts; index++) manners.saw(`node ${index}` as NodeId)
    const count = { questions: 0, answers: 0 }
    for (let now = 0; now < 600_000; now += 10_000) {
      count.questions += Number(manners.mayAsk(now))
      linked = true
    }
    for (let host = 0; host < hosts; host++) count.answers += Number(manners.mayAnswer())
    return count
  }
  expect(heard(5)).toEqual({ questions: 60, answers: 5 })
  const { questions, answers } = heard(1_000)
  expect(questions).toBe(1)
  expect(answers).toBeGreaterThan(2)
  expect(answers).toBeLessThan(25)
})

test('a metered host sends no mDNS queries while it has its link', () => {
  let isSilent = true
  const limiter = createMdnsLimiter(
    Math.random,
    () => isSilent,
    () => isSilent,
  )
  expect(limiter.mayAsk(0)).toBe(false)
  isSilent = false
  expect(limiter.mayAsk(1)).toBe(true)
})
