/** Built-in facts about a well-known image, available without downloading the image. */
export interface Software {
  readonly port: number
  /** Set if the software needs a persistent volume for its data. */
  readonly isDatabase?: true
}

const database = (port: number): Software => ({ port, isDatabase: true })

const IMAGES: readonly (readonly [name: RegExp, software: Software])[] = [
  [/^(postgres|postgresql|postgis|pgvector|timescaledb)$/, database(5432)],
  [/^(mysql|mysql-server|mariadb|percona)$/, database(3306)],
  [/^(mongo|mongodb)$/, database(27017)],
  [/^(elasticsearch|opensearch)$/, database(9200)],
  [/^minio$/, database(9000)],
  [/^(redis|valkey)$/, { port: 6379 }],
  [/^rabbitmq$/, { port: 5672 }],
  [/^memcached$/, { port: 11211 }],
  [/^nats$/, { port: 4222 }],
  [/^(nginx|httpd)$/, { port: 80 }],
]

export function softwareOf(image: string): Software | undefined {
  const [name = ''] = image.split('@')[0]!.split('/').at(-1)!.split(':')
  return IMAGES.find(([pattern]) => pattern.test(name))?.[1]
}

const SCHEMES: Readonly<Record<string, number>> = {
  http: 80,
  ws: 80,
  https: 443,
  wss: 443,
  postgres: 5432,
  postgresql: 5432,
  mysql: 3306,
  mariadb: 3306,
  mongodb: 27017,
  redis: 6379,
  amqp: 5672,
  nats: 4222,
  smtp: 25,
}

/** Returns the default port of a URL scheme. The scheme may include a driver, as in `postgresql+asyncpg`. */
export const portOfScheme = (scheme: string): number | undefined =>
  Object.entries(SCHEMES).find(([name]) => scheme.toLowerCase().split('+').includes(name))?.[1]
