import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { office } from '../support/hosts.ts'
import { setUp } from './setup.ts'

// `npm run screenshots` generates the README's screenshot from a real deploy to three hosts. Requires root.

const NAMES = ['web1', 'web2', 'web3']
const COMMANDS = [
  'fleetctl deploy hello --version v1',
  `echo 'console.log("no database"); process.exit(1)' > hello/server.js`,
  'fleetctl deploy hello --version v2',
  'fleetctl status',
]
const LINE_PX = 19

function svgOf(lines: readonly string[]): string {
  const texts = lines.map((line, at) => {
    const colour = line.startsWith('$ ') ? '#8fd0ff' : '#e4e6eb'
    const escaped = line.replaceAll('&', '&amp;').replaceAll('<', '&lt;')
    return `<text x="16" y="${(at + 1.5) * LINE_PX}" fill="${colour}" xml:space="preserve">${escaped}</text>`
  })
  const size = `width="860" height="${(lines.length + 1.5) * LINE_PX}"`
  return `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="monospace" font-size="14">
<title>A deploy and an automatic rollback</title>
<rect ${size} rx="8" fill="#1b1e24"/>
${texts.join('\n')}
</svg>
`
}

const hosts = await office(NAMES)
try {
  await setUp(hosts, { fleet: NAMES })
  const operator = hosts.computers.get('web1')!
  cpSync('examples/hello', join(operator.home, 'hello'), { recursive: true })
  let transcript = ''
  for (const command of COMMANDS) transcript += `$ ${command}\n${(await operator.type(command)).output}`
  writeFileSync('docs/deploy.svg', svgOf(transcript.trimEnd().split('\n')))
} finally {
  hosts.close()
}
