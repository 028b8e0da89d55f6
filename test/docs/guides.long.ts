import { readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test } from 'vitest'
import { office } from '../support/hosts.ts'
import { lacks } from '../support/needs.ts'
import { follow } from './follow.ts'
import { needsOf, setUp, setupOf } from './setup.ts'

// Runs the commands of each docs page that starts with a `<!-- test: ... -->` line (see setup.ts), on fresh hosts.

const DOCS = resolve(import.meta.dirname, '../../docs')
const pages = readdirSync(DOCS, { recursive: true, encoding: 'utf8' })
  .filter(file => file.endsWith('.md'))
  .flatMap(file => {
    const text = readFileSync(join(DOCS, file), 'utf8')
    const setup = setupOf(text)
    return setup === undefined || setup.by !== undefined ? [] : [{ file, text, setup }]
  })

test.concurrent.for(pages)(
  'the commands of $file give the output shown',
  { timeout: 600_000 },
  async ({ text, setup }, { expect, skip, onTestFinished }) => {
    skip(lacks(...needsOf(setup)))
    const hosts = await office([...(setup.fleet ?? []), ...(setup.hosts ?? [])], setup.network)
    onTestFinished(hosts.close)
    await setUp(hosts, setup)
    expect(await follow(text, hosts.computers)).toBeGreaterThan(0)
  },
)
