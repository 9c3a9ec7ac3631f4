// Command policies enforces NetworkPolicies on one node with the Kubernetes project's controller.
//
// The project's own command runs only in a pod. This command takes a kubeconfig.
package main

import (
	"context"
	"flag"
	"log"
	"reflect"

	"k8s.io/apimachinery/pkg/runtime"
	core "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/informers/internalinterfaces"
	networking "k8s.io/client-go/informers/networking/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/kube-network-policies/pkg/networkpolicy"
)

// factory replaces the factory of client-go, which would compile informers for every kind of object.
type factory struct {
	client    kubernetes.Interface
	informers map[reflect.Type]cache.SharedIndexInformer
}

func (f factory) InformerFor(object runtime.Object, create internalinterfaces.NewInformerFunc) cache.SharedIndexInformer {
	kind := reflect.TypeOf(object)
	if f.informers[kind] == nil {
		f.informers[kind] = create(f.client, 0)
	}
	return f.informers[kind]
}

func (f factory) Start(stop <-chan struct{}) {
	for _, informer := range f.informers {
		go informer.Run(stop)
	}
}

func main() {
	kubeconfig := flag.String("kubeconfig", "", "the path of a kubeconfig")
	node := flag.String("node", "", "the name of this node")
	queue := flag.Int("queue", 0, "the netfilter queue that holds the first packets of connections")
	flag.Parse()

	config, err := clientcmd.BuildConfigFromFlags("", *kubeconfig)
	if err != nil {
		log.Fatalf("reading the kubeconfig: %v", err)
	}
	config.ContentType = runtime.ContentTypeProtobuf
	client := kubernetes.NewForConfigOrDie(config)
	informers := factory{client, map[reflect.Type]cache.SharedIndexInformer{}}
	objects := core.New(informers, "", nil)
	controller, err := networkpolicy.NewController(
		client, networking.New(informers, "", nil).NetworkPolicies(), objects.Namespaces(), objects.Pods(),
		nil, nil, nil, nil, // only for AdminNetworkPolicies
		networkpolicy.Config{NodeName: *node, QueueID: *queue},
	)
	if err != nil {
		log.Fatalf("creating the controller: %v", err)
	}
	informers.Start(nil)
	log.Fatalf("the controller ended: %v", controller.Run(context.Background()))
}
