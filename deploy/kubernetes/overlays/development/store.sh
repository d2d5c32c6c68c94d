# Runs SeaweedFS as S3 on port 9000, with the bucket `tidemark`, in this overlay and in compose. `store.sh ready` is its health check.
#
# It replaces the entrypoint of the image, so that all flags stand here.
set -eu
bucket=http://127.0.0.1:8888/buckets/tidemark/
health=http://127.0.0.1:9000/healthz
responds() { wget -q -Y off -O /dev/null "$1" 2>/dev/null; }

if [ "${1:-}" = ready ]; then
  responds "$bucket" && responds "$health"
  exit
fi

if [ -e /data/.minio.sys ]; then
  echo "This volume has the data of MinIO, which SeaweedFS cannot read. Nothing was changed. See deploy/README.md#from-minio" >&2
  exit 1
fi
# Without a key, SeaweedFS would admit everyone.
: "${AWS_ACCESS_KEY_ID:?}" "${AWS_SECRET_ACCESS_KEY:?}"

create_bucket() {
  # A new master refuses writes for some seconds. The bucket, and so the health check, waits for that.
  until responds "$health" && responds "http://127.0.0.1:9333/dir/assign?collection=tidemark"; do sleep 1; done
  until responds "$bucket"; do
    echo "s3.bucket.create -name tidemark" | weed shell -master=127.0.0.1:9333 -filer=127.0.0.1:8888 || true
    sleep 1
  done
}
create_bucket &

# Master, volume server and filer ask for no key, so they listen on loopback.
exec weed -logtostderr=true server -dir=/data -ip=127.0.0.1 -ip.bind=127.0.0.1 \
  -master.port=9333 -master.peers=none -master.telemetry=false -master.volumeSizeLimitMB=128 \
  -volume.port=8080 -volume.max=0 -volume.preStopSeconds=0 -filer.port=8888 \
  -s3 -s3.ip.bind=0.0.0.0 -s3.port=9000 -s3.port.iceberg=0
