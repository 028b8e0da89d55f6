import { execFileSync, spawn } from 'node:child_process'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { freePort } from './ports.ts'
import { eventually } from './wait.ts'

const EXAMPLE = join(import.meta.dirname, '../../examples/ingress')

/** Copies examples/ingress with these settings, and makes it use the installed Caddy instead of downloading Caddy. */
export function copyIngress(directory: string, env: { HTTP_PORT: number } & Record<string, string | number>): string {
  for (const file of ['Caddyfile', 'deploy.yaml']) cpSync(join(EXAMPLE, file), join(directory, file))
  writeFileSync(join(directory, 'caddy'), '#!/bin/sh\nexec /usr/bin/caddy "$@"\n', { mode: 0o755 })
  const settings = Object.entries(env).map(([name, value]) => `    ${name}: ${JSON.stringify(value)}\n`)
  const file = readFileSync(join(directory, 'deploy.yaml'), 'utf8')
    .replace(/(?<= {2}env:\n)( {4}.*\n)+/, () => settings.join(''))
    .replace(/\b80\b/g, String(env.HTTP_PORT))
  writeFileSync(join(directory, 'deploy.yaml'), file)
  return directory
}

/** Starts pebble, a test ACME server, which resolves domains through `dns` and sends challenges to `httpPort`. */
export async function startPebble(directory: string, dns: string, httpPort: number) {
  const [certificate, privateKey, config] = ['pem', 'key', 'json'].map(end => join(directory, `pebble.${end}`)) as [
    string,
    string,
    string,
  ]
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble'.split(' ')
  const flags = ['-addext', 'subjectAltName=IP:127.0.0.1', '-keyout', privateKey, '-out', certificate]
  execFileSync('openssl', [...request, ...flags], { stdio: 'pipe' })
  const [listenAddress, managementListenAddress] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
  const pebble = {
    listenAddress,
    managementListenAddress,
    certificate,
    privateKey,
    httpPort,
    tlsPort: await freePort(),
  }
  writeFileSync(config, JSON.stringify({ pebble }))
  const child = spawn('pebble', ['-config', config, '-dnsserver', dns], {
    env: { PATH: process.env.PATH, PEBBLE_VA_NOSLEEP: '1', PEBBLE_WFE_NONCEREJECT: '0' },
    stdio: 'ignore',
  })
  const fetchRoot = () =>
    new Promise<string>((resolve, reject) => {
      const url = `https://${managementListenAddress}/roots/0`
      get(url, { ca: readFileSync(certificate) }, response => resolve(text(response))).on('error', reject)
    })
  let root = ''
  await eventually('pebble to answer', async () => {
    root = await fetchRoot().catch(() => '')
    return root !== ''
  })
  return {
    /** The environment variables that point the ingress at this ACME server. */
    env: { ACME_CA: `https://${listenAddress}/dir`, SSL_CERT_FILE: certificate },
    /** The root CA certificate of the certificates that pebble issues. */
    root,
    stop: () => void child.kill(),
  }
}
