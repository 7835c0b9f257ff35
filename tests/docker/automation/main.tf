terraform {
  required_providers {
    docker = { source = "kreuzwerker/docker" }
  }
}

# The provider pins any tag that a registry knows, and then reports the digest as a change.
data "docker_image" "web" {
  name = "shop/web:latest"
}

resource "docker_network" "net" {
  name       = "shop_net"
  driver     = "overlay"
  attachable = true
}

resource "docker_volume" "files" {
  name = "shop_uploads"
}

resource "docker_secret" "key" {
  name = "shop_key"
  data = base64encode("hidden")
}

resource "docker_config" "page" {
  name = "shop_page"
  data = base64encode("hello")
}

resource "docker_service" "web" {
  name = "shop_web"

  task_spec {
    container_spec {
      image             = data.docker_image.web.repo_digest
      env               = { MODE = "production" }
      stop_grace_period = "2s"

      mounts {
        type   = "volume"
        source = docker_volume.files.name
        target = "/files"
      }
      secrets {
        secret_id   = docker_secret.key.id
        secret_name = docker_secret.key.name
        file_name   = "/run/secrets/key"
      }
      configs {
        config_id   = docker_config.page.id
        config_name = docker_config.page.name
        file_name   = "/page"
      }
      healthcheck {
        test     = ["CMD", "true"]
        interval = "1s"
      }
    }
    resources {
      limits {
        memory_bytes = 67108864
      }
    }
    networks_advanced {
      id = docker_network.net.id
    }
  }

  mode {
    replicated {
      replicas = 2
    }
  }

  endpoint_spec {
    ports {
      name           = "http"
      target_port    = 80
      published_port = 8080
    }
  }
}
