import { describe, expect, it } from 'vitest'
import { settings } from '../../../protocol/index.ts'

const variable = (name: string): string => `\${FLEET_${name}}`
const parse = (run: object) => settings.runSchema.safeParse(run)
const problemOf = (run: object): string | undefined => parse(run).error?.issues[0]?.message

describe('ports', () => {
  it.each([
    '80',
    '8080:80',
    '53:53/udp',
    '127.0.0.1:8080:80',
    '127.0.0.1::80',
    '[::1]:8080:80',
    '::1:8080:80',
    '9000-9002:80-82',
    '9000-9009:80',
    `${variable('ADDRESS')}:${variable('TAG_PORT')}:80`,
  ])('accepts the port mapping %s unchanged', port => expect(parse({ ports: [port] }).data?.ports).toEqual([port]))

  it('converts port numbers and long-syntax port mappings to the short syntax', () => {
    const long = [
      { target: 80, published: '8080' },
      { target: 53, host_ip: '127.0.0.1', protocol: 'udp' },
    ]
    expect(parse({ ports: [80, ...long] }).data?.ports).toEqual(['80', '8080:80', '127.0.0.1::53/udp'])
  })

  it.each([
    ['--privileged', /CONTAINER_PORT/],
    ['80/http', /CONTAINER_PORT/],
    ['127.0.0.1:80', /CONTAINER_PORT/],
    [{ 8080: 80 }, /"8080:80"/],
    [80.5, /CONTAINER_PORT/],
    ['localhost:80:80', /IP address/],
    [70_000, /65535/],
    ['0:80', /65535/],
    ['90-80', /LOW-HIGH/],
    ['80-81:80-85', /same length/],
  ])('rejects the port mapping %j', (port, message) => expect(problemOf({ ports: [port] })).toMatch(message))
})

describe('volumes', () => {
  it.each(['/cache', 'db:/var/lib/db', './conf:/etc/app:ro,z', '.:/data', '/srv:/srv', `${variable('DATA')}/a:/a`])(
    'accepts the volume %s unchanged',
    volume => expect(parse({ volumes: [volume] }).data?.volumes).toEqual([volume]),
  )

  it('converts volumes from the long syntax to the short syntax', () => {
    const volumes = [
      { type: 'volume', source: 'db', target: '/db' },
      { type: 'bind', source: 'conf', target: '/conf', read_only: true },
    ]
    expect(parse({ volumes }).data?.volumes).toEqual(['db:/db', './conf:/conf:ro'])
  })

  it.each([
    ['db', /absolute TARGET/],
    ['db:/', /absolute TARGET/],
    ['../db:/db', /"\.\."/],
    ['./a/../../b:/db', /"\.\."/],
    ['~/db:/db', /volume name/],
    ['--privileged:/db', /volume name/],
    ['db:/db:U', /each volume option/],
    ['db:/db:ro:rshared', /each volume option/],
    ['db:/db:ro,rw', /not both/],
    ['db:/a\nb', /control/],
    [{ type: 'tmpfs', target: '/tmp' }, /volume or bind/],
  ])('rejects the volume %j', (volume, message) => expect(problemOf({ volumes: [volume] })).toMatch(message))
})
