import { readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { describe, expect, test } from 'vitest'
import { office } from '../support/hosts.ts'
import { lacks } from '../support/needs.ts'
import { NAMESPACES } from '../support/netns.ts'
import { follow } from './follow.ts'

// Runs each guide whose first line has the mark below, on hosts made for it.

const DOCS = resolve(import.meta.dirname, '../../docs')
const MARK = /^<!-- followed by test\/docs on (.+?)(?: at ([\d.]+))?(?: with (\w+))? -->\n/
const documents = readdirSync(DOCS)
  .filter(file => file.endsWith('.md'))
  .flatMap(file => {
    const text = readFileSync(join(DOCS, file), 'utf8')
    const [, names, network, program] = MARK.exec(text) ?? []
    return names === undefined ? [] : [{ file, text, names: names.split(', '), network, program }]
  })

describe.skipIf(lacks(...NAMESPACES))('the guides work as written', () => {
  test.for(documents)('$file', { timeout: 600_000 }, async ({ file, text, names, network, program }, { skip }) => {
    skip(program !== undefined && lacks(program))
    const { computers, close } = await office(names, network)
    try {
      const began = performance.now()
      const typed = await follow(text, computers)
      console.log(`${file}: ${typed} commands, ${((performance.now() - began) / 1000).toFixed(0)} s`)
      expect(typed).toBeGreaterThan(0)
    } finally {
      close()
    }
  })
})
