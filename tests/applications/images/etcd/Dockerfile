FROM applications-base
EXPOSE 2379 2380
CMD ["etcd"]
