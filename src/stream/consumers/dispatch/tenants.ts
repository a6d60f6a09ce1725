import { sha256Hex } from '../../../codecs/index.ts';
import { tenantHash } from '../../../state-machines/stream/index.ts';
import { Tenant } from './queue.ts';

/** Finds the tenants of a consumer group by name or by hash. */
export class Tenants {
  private readonly byName = new Map<string, Tenant>();
  private readonly byHash = new Map<string, Tenant>();
  private unnamed = 0;

  get size(): number {
    return this.byName.size + this.unnamed;
  }

  all(): Tenant[] {
    return [...this.byName.values(), ...[...this.byHash.values()].filter(({ name }) => name === undefined)];
  }

  named(name: string): Tenant | undefined {
    const known = this.byName.get(name);
    if (known !== undefined || this.unnamed === 0) return known;
    const tenant = this.byHash.get(tenantHash(name, sha256Hex));
    if (tenant === undefined) return undefined;
    this.unnamed--;
    return this.setName(tenant, name);
  }

  hashed(hash: string): Tenant | undefined {
    return this.byHash.get(hash);
  }

  add(name: string): Tenant {
    return this.setName(new Tenant(), name);
  }

  addUnnamed(hash: string): Tenant {
    const tenant = new Tenant();
    tenant.hash = hash;
    this.byHash.set(hash, tenant);
    this.unnamed++;
    return tenant;
  }

  hashOf(tenant: Tenant): string {
    if (tenant.hash === undefined) {
      tenant.hash = tenantHash(tenant.name ?? '', sha256Hex);
      this.byHash.set(tenant.hash, tenant);
    }
    return tenant.hash;
  }

  remove({ name, hash }: Tenant): void {
    if (name === undefined) this.unnamed--;
    else this.byName.delete(name);
    if (hash !== undefined) this.byHash.delete(hash);
  }

  private setName(tenant: Tenant, name: string): Tenant {
    tenant.name = name;
    this.byName.set(name, tenant);
    return tenant;
  }
}
