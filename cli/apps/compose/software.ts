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
