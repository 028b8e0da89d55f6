import { spawn } from 'node:child_process'
import { expect, onTestFinished, test } from 'vitest'
import { deliver } from '../../../daemon/alerts/deliver.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { change, notification, targetOf } from './fixtures.ts'

test.skipIf(lacks('ntfy'))('a real ntfy server takes the largest message as text, with its title', async () => {
  const address = `127.0.0.1:${await freePort()}`
  const server = spawn('ntfy', ['serve', '--listen-http', address], { stdio: 'ignore' })
  onTestFinished(() => void server.kill())
  await eventually('ntfy to listen', async () => (await fetch(`http://${address}/v1/health`)).ok)
  const long = '😀é{{.x}}'.repeat(60)
  const alerts = [0, 1, 2].map(at => change(at, { summary: 'größe =?x', cause: long, remedy: long, output: long }))
  const target = targetOf(`http://${address}/alerts`, 'ntfy')
  expect(await deliver(target, notification(alerts), new AbortController().signal)).toEqual({ type: 'sent' })
  const stored = await (await fetch(`${target.url}/json?poll=1`)).json()
  expect(stored).toMatchObject({ title: 'Problem: größe =?x, and 2 more', priority: 4, tags: ['rotating_light'] })
  expect(stored.message).toContain(`Cause: ${long}`)
  expect(stored.attachment).toBeUndefined()
})
